//go:build e2e

package reboots

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestMachineByHand is make machine: one machine with a running Kafka, for a person who follows the manual. It ends
// with systemctl poweroff on the machine, or with an interrupt.
//
// Environment: MACHINE_DEB is a package that the machine gets in /root/dist, in place of an installed Lockstep.
// MACHINE_RUN is a line that runs on the machine in place of the person.
func TestMachineByHand(t *testing.T) {
	s := newSite(t, options{machines: 1})
	if s == nil {
		return
	}

	m := s.first
	s.furnish()
	s.write(shop, "the first records")
	if deb := os.Getenv("MACHINE_DEB"); deb != "" {
		m.offerPackage(deb)
	}
	if line := strings.TrimSpace(os.Getenv("MACHINE_RUN")); line != "" {
		m.run(line)
		return
	}

	ctx, cancel := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	for {
		shell := filepath.Join(s.dir, "shell")
		script := fmt.Sprintf("#!/bin/sh\nexec %s TERM=\"$TERM\" bash \"$@\"\n", strings.Join(m.enter(), " "))
		check(t, os.WriteFile(shell, []byte(script), 0o700))
		fmt.Fprintf(os.Stdout, "%s.example is ready. Get a shell with %s, or run a line with %[2]s -c LINE\n", m.name, shell)

		select {
		case <-ctx.Done():
			return
		case <-m.nspawn.Done:
		}

		poweredOff := m.nspawn.Err == nil
		m.awaitShutdown()
		if poweredOff {
			return
		}
		m.boot()
	}
}

// offerPackage removes Lockstep from the machine, and lets apt install it from a file.
func (m *machine) offerPackage(deb string) {
	m.write("/root/dist/"+filepath.Base(deb), readFile(m.t, deb), 0o644)
	onHost(m.t, "cp", "-a", "/var/lib/dpkg", m.path("/var/lib"))
	m.run(`rm /usr/local/bin/lockstep /etc/systemd/system/lockstep.service /etc/sysusers.d/lockstep.conf
userdel lockstep
systemctl daemon-reload
rm -f /var/lib/dpkg/statoverride
mkdir -p /etc/apt/{apt.conf,preferences,sources.list}.d /var/{lib/apt/lists,cache/apt/archives}/partial /var/log/apt`)
}
