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

	"lockstep/e2e/harness"
)

// TestMachineByHand is make machine: one machine with a running Kafka, for a person who follows the manual. It ends
// with systemctl poweroff on the machine, or with an interrupt.
//
// Environment: MACHINE_DEB is a package that the machine gets in /root/dist, in place of an installed Lockstep.
// MACHINE_RUN is a line that runs on the machine in place of the person. MACHINE_OTHERS=1 adds two machines
// with an unpacked Kafka, on which the cluster can grow to three.
func TestMachineByHand(t *testing.T) {
	machines := 1
	if os.Getenv("MACHINE_OTHERS") != "" {
		machines = 3
	}
	s := newSite(t, options{machines: machines})
	if s == nil {
		return
	}

	m := s.first
	s.furnish()
	s.write(shop, "the first records")
	for _, other := range s.machines[1:] {
		other.unpackKafka(harness.Kafka(t), newKafka)
		other.boot()
	}
	if deb := os.Getenv("MACHINE_DEB"); deb != "" {
		for _, each := range s.machines {
			each.offerPackage(deb)
		}
	}
	if line := strings.TrimSpace(os.Getenv("MACHINE_RUN")); line != "" {
		m.run(line)
		return
	}

	ctx, cancel := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	for _, other := range s.machines[1:] {
		other.offerShell(s.dir)
	}
	for {
		m.offerShell(s.dir)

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

// offerShell writes a script into dir that opens a root shell on the machine, and says how to use it.
func (m *machine) offerShell(dir string) {
	shell := filepath.Join(dir, "shell-"+m.name)
	script := fmt.Sprintf("#!/bin/sh\nexec %s TERM=\"$TERM\" bash \"$@\"\n", strings.Join(m.enter(), " "))
	check(m.t, os.WriteFile(shell, []byte(script), 0o700))
	fmt.Fprintf(os.Stdout, "%s.example is ready. Get a shell with %s, or run a line with %[2]s -c LINE\n", m.name, shell)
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
