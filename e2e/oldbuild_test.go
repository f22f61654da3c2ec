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

	"lockstep/fsm"
)

// unknownCommand is what a node says that stops before an entry which its build
// cannot read.
const unknownCommand = "a command this build does not know: upgrade this node"

// TestOldBuildStopsAtANewCommand has two nodes found a cluster, which begins at their feature
// level. The third founder is late, and its build does not know that level. It stops before the
// entry, says so, and does so again when it is started again; it never skips it. The others go
// on serving. Upgraded, it goes on from there, and has what they have.
func TestOldBuildStopsAtANewCommand(t *testing.T) {
	old := olderBinary(t, lastRelease)
	const topic, partitions, each, late = "mixed", 6, 50, 3
	c := newCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for _, n := range c.nodes { // the brokers stay, and have no topic yet
		n.stopProxy(t)
		if err := os.RemoveAll(n.dataDir()); err != nil {
			t.Fatal(err)
		}
	}
	n, others := c.node(late), c.others(late)
	for _, o := range others {
		o.startProxy(t)
	}
	others[0].waitLevel(t, fsm.FeatureLevel)
	if err := createTopic(ctx, others[0].kafkaAddr(), topic, partitions, -1); err != nil {
		t.Fatal(err)
	}
	h := newHistory(topic)
	without := []string{others[0].kafkaAddr(), others[1].kafkaAddr()}
	n.bin = old.get(t)
	for nth := 1; nth <= 2; nth++ {
		n.startProxy(t)
		n.stopsAtUnknown(t, ctx, nth)
		produceAll(t, h, without, fmt.Sprint("without", nth), partitions, each)
	}
	c.waitBrokersHold(others, topic, h.ends())

	n.bin = lockstepBinary(t)
	n.startProxy(t)
	c.waitHealthy()
	produceAll(t, h, c.bootstrap(), "after", partitions, each)
	c.waitBrokersHold(c.nodes, topic, h.ends())
	h.check(c.readBrokers(c.nodes, topic, partitions), partitions).report(t)
	c.verify()
}

// waitLevel waits until a node reports a feature level.
func (n *node) waitLevel(t *testing.T, level int) {
	t.Helper()
	waitFor(t, fmt.Sprint("feature level ", level), healthyWithin, func(ctx context.Context) error {
		s, err := n.status(ctx)
		if err == nil && s.FeatureLevel != level {
			err = fmt.Errorf("it is %d: %q", s.FeatureLevel, s.Problems)
		}
		return err
	})
}

// restartWith stops a node as planned, and starts it with another build.
func (n *node) restartWith(t *testing.T, bin string) {
	t.Helper()
	n.stopProxy(t)
	n.bin = bin
	n.startProxy(t)
}

// stopsAtUnknown returns when the node's process has ended by itself, with an
// exit code and, for the nth time, a line that say why.
func (n *node) stopsAtUnknown(t *testing.T, ctx context.Context, nth int) {
	t.Helper()
	select {
	case <-n.proc.done:
	case <-ctx.Done():
		t.Fatalf("node %d goes on: %s", n.id, tail(n.logFile(), 20))
	}
	var exit *exec.ExitError
	if !errors.As(n.proc.err, &exit) || exit.ExitCode() <= 0 {
		t.Errorf("node %d ended with %v", n.id, n.proc.err)
	}
	said := n.logLines(unknownCommand)
	stops := 0
	for _, line := range said {
		if strings.HasPrefix(line, "lockstep: ") { // the last line of a process
			stops++
		}
	}
	if stops != nth {
		t.Errorf("node %d stopped %d times, and says %s", n.id, nth, fmt.Sprint(said))
	}
	t.Logf("node %d: %v; %s", n.id, n.proc.err, said[max(0, len(said)-1):])
}

// TestOldBuildComesBackLater has a cluster of mixed builds keep its feature level
// until all nodes are upgraded, and then one of them start with the older build
// again. It stops, and says why; upgraded once more, it goes on.
func TestOldBuildComesBackLater(t *testing.T) {
	old := olderBinary(t, lastRelease)
	c := newClusterWith(t, clusterOpts{program: old})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for _, n := range c.nodes {
		n.waitLevel(t, lastReleaseLevel)
		n.restartWith(t, lockstepBinary(t))
		c.waitHealthy()
	}
	n := c.node(3)
	n.waitLevel(t, fsm.FeatureLevel)
	n.restartWith(t, old.get(t))
	n.stopsAtUnknown(t, ctx, 1)
	n.bin = lockstepBinary(t)
	n.startProxy(t)
	c.waitHealthy()
}
