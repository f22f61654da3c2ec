//go:build e2e

package reboots

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// fewestSteps is a lower bound for either command. With fewer, the failpoint is missing and the case would show nothing.
const fewestSteps = 3

// lightLibraries need no JVM.
var lightLibraries = []string{"franz-go", "librdkafka"}

// TestReboots is make reboots. README.md describes the cases.
func TestReboots(t *testing.T) {
	alone := options{machines: 1, failpoints: true, libraries: lightLibraries}
	for _, c := range []struct {
		name string
		options
		run func(*site)
	}{
		{"kills-orderly", alone, func(s *site) { s.killAfterEveryStep(orderly) }},
		{"kills-crash", alone, func(s *site) { s.killAfterEveryStep(crash) }},
		{"kills-three", options{machines: 3, failpoints: true, libraries: lightLibraries}, (*site).killLeavingOfThree},
		{"force-one", options{machines: 1, libraries: lightLibraries}, (*site).forceOnOneMachine},
		{"force-secure", options{machines: 1, secure: true, libraries: []string{"Java"}}, (*site).forceOnOneMachine},
		{"force-three", options{machines: 3, libraries: lightLibraries}, (*site).forceOnTheLastOfThree},
		{"force-kills", alone, (*site).forceThroughKills},
		{"rewritten-file", options{machines: 3, libraries: lightLibraries}, (*site).rewriteBrokerFile},
		{"added-protection", options{machines: 1, libraries: lightLibraries}, (*site).addProtections},
		{"rollback-interrupt", alone, (*site).interruptAfterEveryStep},
		{"rollback-failure", alone, (*site).migrateWithBrokenNode},
		{"round-trip-secure", options{machines: 3, secure: true, libraries: []string{"Java"}}, (*site).roundTrip},
		{"round-trip-zookeeper", options{machines: 3, zooKeeper: true, libraries: []string{"Java", "franz-go", "librdkafka"}}, (*site).roundTrip},
	} {
		t.Run(c.name, func(t *testing.T) {
			if s := newSite(t, c.options); s != nil {
				s.open()
				c.run(s)
				s.conclude()
			}
		})
	}

	t.Run("backup", func(t *testing.T) {
		if s := newSite(t, options{machines: 1}); s != nil {
			s.backUpAndRestore()
		}
	})
}

// killAfterEveryStep migrates and leaves in rounds. Round N kills each command after its step N, and reboots the
// machine. In the last round, both commands run to their end.
func (s *site) killAfterEveryStep(how shutdown) {
	for step := 1; ; step++ {
		s.startApplications()
		migrationKilled := s.migrateThroughKill(step, how)

		line := fmt.Sprintf("log.retention.check.interval.ms=%d\n", 300_000+step)
		s.first.write(brokerConfig, s.first.read(brokerConfig)+line, 0o640)
		leavingKilled := s.leaveThroughKill(step, how)

		// The empty line before Lockstep's lines may stay, because it could end a line that has a backslash.
		if s.first.read(brokerConfig) == s.original+"\n"+line {
			s.original += "\n"
		}
		s.original += line
		s.verifyBrokerAlone(fmt.Sprintf("after leaving in round %d", step))
		s.stopApplications()

		if step <= fewestSteps && !(migrationKilled && leavingKilled) {
			s.t.Fatalf("a command does not pass the failpoint after step %d", step)
		}
		if !migrationKilled && !leavingKilled {
			s.reboot(how, s.first)
			s.verifyBrokerAlone("after leaving and a reboot")
			return
		}
	}
}

// migrateThroughKill wants clients to be served after the reboot without any command.
func (s *site) migrateThroughKill(step int, how shutdown) (killed bool) {
	began := time.Now()
	if killed = s.killAfter(step, s.migrateLine()); killed {
		when := fmt.Sprintf("after a kill of migrate after step %d and a reboot", step)
		s.reboot(how, s.first)
		s.verify(when)
		s.awaitApplications(when)
		s.first.run(s.migrateLine())
	}

	s.verifyMigrated("after the migration")
	s.awaitApplications("after the migration")
	s.logPauses(fmt.Sprintf("the migration of round %d", step), began)
	return killed
}

// leaveThroughKill repeats the command after the reboot, because clients need not be served before.
func (s *site) leaveThroughKill(step int, how shutdown) (killed bool) {
	s.killApplications()
	if killed = s.killAfter(step, s.leaveLine()); killed {
		s.reboot(how, s.first)
		s.first.run(s.leaveLine())
	}
	return killed
}

// killLeavingOfThree leaves once. Each run of the command gets one step further, and then all machines reboot.
func (s *site) killLeavingOfThree() {
	s.startApplications()
	s.migrateAndGrow()

	s.killApplications()
	hasLeft := false
	for step := 1; s.killAfter(step, s.leaveLine()); step++ {
		s.reboot(inTurn(s.kills), s.machines...)

		// Once the kept node has left, the command skips the steps before that decision, and counts from 1 again.
		if !hasLeft && s.first.ask("systemctl is-active lockstep") != "active" {
			hasLeft = true
			step = 0
		}
	}
	if !hasLeft || s.kills < fewestSteps {
		s.t.Fatalf("leave passes the failpoint only %d times, or never after its decision", s.kills)
	}

	s.verifyBrokerAlone("after leaving")
	s.verifyLeavingLasts(crash)
}

func (s *site) roundTrip() {
	s.startApplications()
	s.migrateAndGrow()
	if s.ca != nil {
		s.setPasswords(latecomer)
		s.allow(latecomer)
		s.write(latecomer, "a write of a user who was made in the cluster")
		s.verifyRefused(guest)
	}

	s.leaveBesideApplications()
	s.verifyBrokerAlone("after leaving")
	s.verifyLeavingLasts(orderly)
	if s.ca != nil {
		s.write(latecomer, "a write of a user who was made in the cluster, after leaving")
		s.verifyRefused(guest)
	}
}

// leaveBesideApplications wants the command to name the applications' host, and the cluster to serve them until they have stopped.
func (s *site) leaveBesideApplications() {
	leave := s.first.start(s.leaveLine())
	harness.WaitFor(s.t, "the list of clients", patience, func(context.Context) error {
		if leave.proc.Exited() {
			s.t.Fatalf("leave has not waited:\n%s", leave.said.Text())
		}
		if !strings.Contains(leave.said.Text(), "  host 192.0.2.") {
			return errors.New("no client is named")
		}
		return nil
	})
	s.awaitApplications("while leave waits")

	s.killApplications()
	if code := leave.finish(); code != 0 {
		s.t.Fatalf("leave has the exit code %d", code)
	}
}

func (s *site) migrateAndGrow() {
	began := time.Now()
	s.first.run(s.migrateLine())
	s.verifyMigrated("after the migration")
	s.awaitApplications("after the migration")
	s.logPauses("the migration", began)
	if s.ca != nil {
		s.setPasswords(shop, guest) // as the manual says, before other nodes join
	}

	s.grow()
	s.awaitApplications("on three machines")
	s.verifyMigrated("on three machines")
}

// verifyLeavingLasts writes to the kept broker, reboots all machines, and tries to start every node.
func (s *site) verifyLeavingLasts(how shutdown) {
	s.stopApplications()
	s.startApplications()
	others := s.otherLogs()

	s.reboot(how, s.machines...)
	s.verifyBrokerAlone("after leaving and a reboot of all machines")

	for _, m := range s.machines {
		m.start("systemctl start lockstep").finish()
	}
	s.awaitApplications("after an attempt to start every node")
	s.verifyBrokerAlone("after an attempt to start every node")
	if now := s.otherLogs(); now != others {
		s.t.Fatalf("after leaving, the logs of the other brokers have changed from\n%s\nto\n%s", others, now)
	}
}

// otherLogs returns the hashes of the segments on the brokers that were not kept.
func (s *site) otherLogs() (hashes string) {
	for _, m := range s.machines[1:] {
		c := m.start("sha256sum /var/lib/lockstep-kafka/{orders,payments}-*/*.log")
		if c.wait() != 0 {
			s.t.Fatalf("hash the segments of %s: %s", m.name, c.said.Text())
		}
		hashes += c.said.Text() + "\n"
	}
	return hashes
}
