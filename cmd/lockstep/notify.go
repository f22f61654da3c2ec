package main

import (
	"fmt"
	"strings"

	"github.com/coreos/go-systemd/v22/daemon"
)

// notifyEnv names the socket on which a service manager waits for messages
// (sd_notify(3)). systemd sets it for units of Type=notify.
const notifyEnv = "NOTIFY_SOCKET"

// notifyManager sends the node's state to the service manager, if there is one. status is
// for people: systemctl status shows it. The call blocks while the manager's socket is full.
func notifyManager(state, status string) error {
	message := state + "\nSTATUS=" + strings.ReplaceAll(status, "\n", " ") + "\n"
	if _, err := daemon.SdNotify(false, message); err != nil {
		return fmt.Errorf("tell the service manager %s: %w", state, err)
	}
	return nil
}
