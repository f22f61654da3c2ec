//go:build e2e

package compat

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"lockstep/e2e/harness"
)

const (
	// lostMachineHeading begins the section of the tutorial that a reader follows only after a disaster.
	lostMachineHeading = "If the machine is lost"
	// growthHeading is where a reader of the tutorial enters the guide to three machines.
	growthHeading = "\n## If Lockstep already runs\n"
)

// tutorialCommands returns the commands of the tutorial for one machine, and then those of the guide that add two more.
func tutorialCommands(t *testing.T) []*shownCommand {
	commands := readCommands(t, "../docs/start/one-machine.md")
	for _, section := range readSections(t, guidePage, growthHeading) {
		steps, _ := stepsIn(section) // TestFromOneToThreeIsShort refuses a block without machines
		for _, step := range steps {
			for _, machine := range step.machines {
				for _, line := range step.lines {
					commands = append(commands, &shownCommand{heading: headingOf(section), machine: machine, line: line})
				}
			}
		}
		commands = append(commands, consoleCommands(t, guidePage, section)...)
	}
	return commands
}

// TestTutorial is a part of make runbooks. It runs the tutorial's commands as they stand, except those for a lost machine, beside a broker
// that has a topic. The cluster of three at its end must have that topic's records on every broker.
//
// Environment: RUNBOOKS_ONLY, which must match "tutorial".
func TestTutorial(t *testing.T) {
	commands := tutorialCommands(t)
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
	commands := tutorialCommands(t)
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
			for _, line := range kafkaInstallation(t) {
				s.do(1, line)
			}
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
