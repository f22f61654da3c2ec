//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// unknownCommand is what a node says that stops before an entry which its build
// cannot read.
const unknownCommand = "a command this build does not know: upgrade this node"

// TestOldBuildStopsAtANewCommand has two nodes found a cluster, which begins at their feature
// level. The third founder is late, and its build does not know that level. It stops before the
// entry, says so, and does so again when it is started again; it never skips it. The others go
// on serving. Upgraded, it goes on from there, and has what they have.
func TestOldBuildStopsAtANewCommand(t *testing.T) {
	old := harness.OlderBinary(t, harness.PreviousRelease)
	const topic, partitions, each, late = "mixed", 6, 50, 3
	c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: func(*harness.Node) []string { return []string{"raft.bootstrap_quorum=majority"} }})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for _, n := range c.Nodes { // the brokers stay, and have no topic yet
		n.StopProxy(t)
		if err := os.RemoveAll(n.DataDir()); err != nil {
			t.Fatal(err)
		}
	}
	n, others := c.Node(late), c.Others(late)
	for _, o := range others {
		o.StartProxy(t)
	}
	waitLevel(others[0], t, newestLevel)
	harness.WaitFor(t, "a topic", time.Minute, func(ctx context.Context) error { // refused until both brokers have listed their own
		return harness.CreateTopic(ctx, others[0].KafkaAddr(), topic, partitions, -1)
	})
	h := harness.NewHistory(topic)
	without := []string{others[0].KafkaAddr(), others[1].KafkaAddr()}
	n.Bin = old.Get(t)
	for nth := 1; nth <= 2; nth++ {
		n.StartProxy(t)
		stopsAtUnknown(n, t, ctx, nth)
		harness.ProduceAll(t, h, without, fmt.Sprint("without", nth), partitions, each)
	}
	c.WaitBrokersHold(others, topic, h.Ends())

	n.Bin = harness.LockstepBinary(t)
	n.StartProxy(t)
	c.WaitHealthy()
	harness.ProduceAll(t, h, c.Bootstrap(), "after", partitions, each)
	c.WaitBrokersHold(c.Nodes, topic, h.Ends())
	h.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	c.Verify()
}

// waitLevel waits until a node reports a feature level.
func waitLevel(n *harness.Node, t *testing.T, level int) {
	t.Helper()
	harness.WaitFor(t, fmt.Sprint("feature level ", level), harness.HealthyWithin, func(ctx context.Context) error {
		s, err := n.Status(ctx)
		if err == nil && s.FeatureLevel != level {
			err = fmt.Errorf("it is %d: %q", s.FeatureLevel, s.Problems())
		}
		return err
	})
}

// restartWith stops a node as planned, and starts it with another build.
func restartWith(n *harness.Node, t *testing.T, bin string) {
	t.Helper()
	n.StopProxy(t)
	n.Bin = bin
	n.StartProxy(t)
}

// upgradeAfterAFullStop stops all nodes, and then starts them all with this build.
func upgradeAfterAFullStop(t *testing.T, c *harness.Cluster) {
	t.Helper()
	bin := harness.LockstepBinary(t)
	for _, n := range c.Nodes {
		n.StopProxy(t)
		n.Bin = bin
	}
	for _, n := range c.Nodes {
		n.StartProxy(t)
	}
}

// stopsAtUnknown returns when the node's process has ended by itself, with an
// exit code and, for the nth time, a line that say why.
func stopsAtUnknown(n *harness.Node, t *testing.T, ctx context.Context, nth int) {
	t.Helper()
	select {
	case <-n.Proc.Done:
	case <-ctx.Done():
		t.Fatalf("node %d goes on: %s", n.ID, harness.Tail(n.LogFile(), 20))
	}
	var exit *exec.ExitError
	if !errors.As(n.Proc.Err, &exit) || exit.ExitCode() <= 0 {
		t.Errorf("node %d ended with %v", n.ID, n.Proc.Err)
	}
	said := n.LogLines(unknownCommand)
	stops := 0
	for _, line := range said {
		if strings.HasPrefix(line, "lockstep: ") { // the last line of a process
			stops++
		}
	}
	if stops != nth {
		t.Errorf("node %d stopped %d times, and says %s", n.ID, nth, fmt.Sprint(said))
	}
	t.Logf("node %d: %v; %s", n.ID, n.Proc.Err, said[max(0, len(said)-1):])
}

// TestOldBuildComesBackLater has a cluster of mixed builds keep its feature level
// until all nodes are upgraded, and then one of them start with the older build
// again. It stops, and says why; upgraded once more, it goes on.
func TestOldBuildComesBackLater(t *testing.T) {
	old := harness.OlderBinary(t, harness.PreviousRelease)
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: old})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for _, n := range c.Nodes {
		waitLevel(n, t, harness.PreviousReleaseLevel)
		restartWith(n, t, harness.LockstepBinary(t))
		c.WaitHealthy()
	}
	n := c.Node(3)
	waitLevel(n, t, newestLevel)
	restartWith(n, t, old.Get(t))
	stopsAtUnknown(n, t, ctx, 1)
	n.Bin = harness.LockstepBinary(t)
	n.StartProxy(t)
	c.WaitHealthy()
}
