//go:build e2e

package compat

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"lockstep/e2e/harness"
)

// lostMachineHeading begins the section of the tutorial that a reader follows only after a disaster.
const lostMachineHeading = "If the machine is lost"

// TestTutorial is a part of make runbooks. It runs every other command of docs/start/one-machine.md as it stands, beside a broker
// that has a topic. The cluster of three at its end must have that topic's records on every broker.
//
// Environment: RUNBOOKS_ONLY, which must match "tutorial".
func TestTutorial(t *testing.T) {
	commands := readCommands(t, "../docs/start/one-machine.md", "")
	s := newTutorialSite(t)
	if s == nil {
		return
	}

	for _, c := range commands {
		if c.heading != lostMachineHeading {
			s.enter(c)
		}
	}
	check(t, s.healed())
}

// TestTutorialWithALostMachine is TestTutorial with the loss of the only machine before the others are added.
func TestTutorialWithALostMachine(t *testing.T) {
	commands := readCommands(t, "../docs/start/one-machine.md", "")
	loss := slices.IndexFunc(commands, func(c *shownCommand) bool { return c.heading == lostMachineHeading })
	if loss < 0 {
		t.Fatalf("the tutorial has no commands under %q", lostMachineHeading)
	}
	s := newTutorialSite(t)
	if s == nil {
		return
	}

	for i, c := range commands {
		if i == loss {
			s.loseOnlyMachine()
		}
		s.enter(c)
	}
	check(t, s.healed())
}

// loseOnlyMachine leaves the operator's files and a copy of the backup, which belongs to root.
func (s *site) loseOnlyMachine() {
	s.do(1, `lockstep backup now
		systemctl stop lockstep
		mkdir "$MACHINES/kept"
		cp -r lockstep-cluster dist /var/backups/kafka "$MACHINES/kept"`)
	s.replaceMachine(1)
	s.do(1, `cp -r "$MACHINES"/kept/{lockstep-cluster,dist} .
		cp -r "$MACHINES/kept/kafka" /var/backups`)
}

// newTutorialSite returns nil in the process that has only started the test again in its own network.
func newTutorialSite(t *testing.T) *site {
	if only := os.Getenv("RUNBOOKS_ONLY"); !regexp.MustCompile(only).MatchString(tutorialCase) {
		t.Skipf("RUNBOOKS_ONLY=%s selects other cases", only)
	}
	harness.Kafka(t)
	if os.Geteuid() != 0 {
		t.Fatal("the machines have users and mounts of their own, which needs root")
	}
	if !harness.InOwnNetwork(t) {
		return nil
	}

	s := &site{t: t, dir: harness.RunDir(t), acked: map[recordPlace]string{}}
	s.hosts = newHosts(t, s.dir, 3)
	first := s.host(1)
	first.installKafka()
	first.run("curl -fL " + siteKafka + ".tgz | tar -xz -C /opt && mv " + siteKafka + " /opt/kafka && systemctl enable --now kafka")
	first.awaitBroker()
	createAlone(t, firstBroker, "orders", sitePartitions, nil)
	check(t, s.order())
	return s
}
