//go:build e2e

package compat

import (
	"os"
	"regexp"
	"testing"

	"lockstep/e2e/harness"
)

// TestTutorial is a part of make runbooks. It runs every command of docs/start/one-machine.md as it stands, beside a broker that
// has a topic. The cluster of three at its end must have that topic's records on every broker.
//
// Environment: RUNBOOKS_ONLY, which must match "tutorial".
func TestTutorial(t *testing.T) {
	commands := readCommands(t, "../docs/start/one-machine.md", "")
	if only := os.Getenv("RUNBOOKS_ONLY"); !regexp.MustCompile(only).MatchString(tutorialCase) {
		t.Skipf("RUNBOOKS_ONLY=%s selects other cases", only)
	}
	harness.Kafka(t)
	if os.Geteuid() != 0 {
		t.Fatal("the machines have users and mounts of their own, which needs root")
	}
	if !harness.InOwnNetwork(t) {
		return
	}

	s := &site{t: t, dir: harness.RunDir(t), acked: map[recordPlace]string{}}
	s.hosts = newHosts(t, s.dir, 3)
	first := s.host(1)
	first.installKafka()
	first.run("curl -fL " + siteKafka + ".tgz | tar -xz -C /opt && mv " + siteKafka + " /opt/kafka && systemctl enable --now kafka")
	first.awaitBroker()
	createAlone(t, firstBroker, "orders", sitePartitions, nil)
	check(t, s.order())

	for _, c := range commands {
		s.enter(c)
	}
	check(t, s.healed())
}
