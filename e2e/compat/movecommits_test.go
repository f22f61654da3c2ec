//go:build e2e

package compat

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// skippedMarkers is what Kafka logs when it completes a transaction without its markers.
const skippedMarkers = "Couldn't find leader endpoint for partitions"

// TestMoveLosesNoCommit is make move-commits: it moves one broker after the other with lockstep cut-off, while four librdkafka
// producers commit as fast as they can.
//
// Environment: MOVE_ROUNDS (2). MOVE_CUT_OFF=0 stops the brokers without the cut-off, and the test must then fail.
func TestMoveLosesNoCommit(t *testing.T) {
	python, err := harness.VirtualEnv(t.Context(), "python", "compat/python/requirements.txt")
	check(t, err)
	harness.Kafka(t)
	if !harness.InOwnNetwork(t) {
		return
	}
	_, err = harness.RunTool(t.Context(), "ip", "link", "set", "lo", "up")
	check(t, err)

	for round := range harness.EnvInt(t, "MOVE_ROUNDS", 2) {
		t.Run(strconv.Itoa(round+1), func(t *testing.T) { moveUnderCommits(t, python, round == 0) })
	}
}

func moveUnderCommits(t *testing.T, python string, withDoctor bool) {
	var loopback int
	var judge func()
	harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1,
		Settings: func(*harness.Node) []string { return []string{"topics.adopt=all", "raft.founders=1"} },
		Prepare:  func(_ *testing.T, n *harness.Node) { loopback, n.Broker.Port = n.Broker.Port, n.KafkaPort },
		Seed: func(c *harness.Cluster) {
			n := c.Node(1)
			n.Upstream = n.Broker.Machine.Addr(loopback)
			check(t, n.WriteConfig(c.Nodes, filepath.Base(c.Dir), 3, "wal"))

			// More partitions keep the broker's metadata without leaders for longer.
			for topic, partitions := range map[string]int32{"debit": 4, "credit": 4, "idle": 100} {
				createAlone(t, n.KafkaAddr(), topic, partitions, nil)
			}
			judge = startLedger(t, python, n.KafkaAddr())
			if withDoctor {
				wantDoctorToInsistOnTheCutOff(t, n)
			}
			stopForTheMove(t, n)

			n.Broker.Port = loopback
			check(t, n.Broker.WriteProperties())
			check(t, n.Broker.Spawn())
		}})
	judge()
}

// startLedger returns when the producers are busy. judge stops them, and looks for their commits.
func startLedger(t *testing.T, python, addr string) (judge func()) {
	said := harness.NewLines()
	cmd := harness.CommandTo(said, python, "compat/python/ledger.py", addr)
	input, err := cmd.StdinPipe()
	check(t, err)
	p, err := harness.StartProcess("ledger", cmd)
	check(t, err)
	t.Cleanup(func() { check(t, p.Kill9()) })

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	if err := said.WaitFor(ctx, func(all []string) bool { return slices.Contains(all, "busy") }); err != nil {
		t.Fatalf("the producers do not begin: %v\n%s", err, said.Text())
	}

	return func() {
		check(t, input.Close())
		if err := p.Wait(ctx); err != nil {
			t.Errorf("the ledger: %v", err)
		}
		t.Log(said.Text())
	}
}

func wantDoctorToInsistOnTheCutOff(t *testing.T, n *harness.Node) {
	for flag, passes := range map[string]bool{"--cut-off=false": false, "--cut-off": true} {
		said := harness.NewLines()
		err := harness.CommandTo(said, n.Bin, "doctor", "--verbose", flag, "--config", n.ConfFile(), "--set", "topics.adopt=all").Run()
		if (err == nil) != passes || !strings.Contains(said.Text(), "are active: ledger-0, ledger-1, ledger-2, ledger-3") {
			t.Fatalf("doctor %s: %v\n%s", flag, err, said.Text())
		}
	}
}

func stopForTheMove(t *testing.T, n *harness.Node) {
	command := []string{"sh", "-c", "kill " + strconv.Itoa(n.Broker.Proc.PID)}
	if os.Getenv("MOVE_CUT_OFF") != "0" {
		command = append([]string{n.Bin, "cut-off", "--config", n.ConfFile()}, command...)
	}
	_, err := harness.RunTool(t.Context(), command[0], command[1:]...)
	check(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := n.Broker.Proc.Wait(ctx); !n.Broker.Proc.Exited() {
		t.Fatalf("the broker does not stop: %v", err)
	}

	if rules, err := harness.RunTool(ctx, "nft", "list", "ruleset"); err != nil || rules != "" {
		t.Errorf("the firewall's rules: %v\n%s", err, rules)
	}
	log, err := os.ReadFile(filepath.Join(n.Broker.Dir, "broker.log"))
	check(t, err)
	if skipped := strings.Count(string(log), skippedMarkers); skipped > 0 {
		t.Errorf("the broker has skipped the markers of %d transactions", skipped)
	}
}
