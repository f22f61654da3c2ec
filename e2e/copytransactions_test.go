//go:build e2e

package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestTransactionsAreCopied refills brokers while transactions run. The journal's log start lies inside
// two of them, and the balances are compacted. One broker is wiped. Then another is set back to a time
// when a transaction was open, whose marker no peer has any more.
func TestTransactionsAreCopied(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	c := harness.NewClusterWith(t, ledgerCluster(nil))
	l := newLedger(ctx, t, c.Node(1).KafkaAddr())
	c.CreateTopic(c.Node(1), "bulk", 6)
	busy, kept, dropped := l.clerk(t, "busy", c.Bootstrap()...), l.clerk(t, "kept", c.Bootstrap()...), l.clerk(t, "dropped", c.Bootstrap()...)
	succeeds(t, busy.rounds(ctx, 5))
	l.plain(ctx, t, c)
	succeeds(t, dropped.write(ctx, journal, balances))
	c.Verify()
	restore := backUpBroker(c, c.Node(3))
	succeeds(t, dropped.end(ctx, false))
	busy.awaitCleaned(t, c.Node(1).Broker.Addr())

	for range 2 {
		succeeds(t, kept.write(ctx, journal, balances))
		succeeds(t, dropped.write(ctx, journal, balances))
		l.plain(ctx, t, c)
	}
	start := kept.open[6].Offset + 1
	deleteThrough(t, ctx, c, journal, 0, start, 0)
	stop := keepWriting(ctx, t, busy)
	bulk := fillTopic(t, c.Bootstrap(), "bulk", 6, 48<<20) // the Raft logs must not reach back to any of this
	c.WaitBrokersHold(c.Nodes, "bulk", bulk)

	wiped := c.Node(2)
	c.WipeBrokerOf(ctx, wiped)
	waitComplete(c, ctx, wiped, "bulk", bulk)
	c.WaitHealthy()
	for _, topic := range []string{journal, balances} {
		if len(wiped.LogLines("copying it from a peer's broker: topic="+topic)) == 0 {
			t.Errorf("%s was not copied: the test shows nothing", topic)
		}
	}
	c.Verify()
	succeeds(t, kept.write(ctx, journal, balances))
	succeeds(t, kept.end(ctx, true))
	succeeds(t, dropped.end(ctx, false))
	stop()
	l.isEverywhere(c, start)
	c.Verify()
	c.Trusted(ctx)

	stop = keepWriting(ctx, t, busy)
	restore()
	waitComplete(c, ctx, c.Node(3), "bulk", bulk)
	c.WaitHealthyWithin(2 * harness.HealthyWithin)
	stop()
	l.isEverywhere(c, start)
	c.Verify()
	lines := c.LogLines("partition quarantined")
	if len(lines) != 2 || !strings.Contains(lines[0], "outdated: ") || !strings.Contains(lines[1], "outdated: ") {
		t.Errorf("want both topics quarantined once, as outdated: %q", lines)
	}
}

// keepWriting writes transactions until stop is called.
func keepWriting(ctx context.Context, t *testing.T, c *clerk) (stop func()) {
	going, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick := time.Tick(100 * time.Millisecond); going.Err() == nil; <-tick {
			if err := c.rounds(ctx, 3); err != nil {
				t.Errorf("a transaction failed: %v", err)
				return
			}
		}
	})
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

// backUpBroker saves a broker's files, and returns the call that sets it back to them.
func backUpBroker(c *harness.Cluster, n *harness.Node) (restore func()) {
	t, backup := c.T, filepath.Join(c.Dir, "backup")
	n.Broker.Stop(t)
	if out, err := exec.Command("cp", "-a", n.Broker.DataDir(), backup).CombinedOutput(); err != nil {
		t.Fatalf("copy the data directory: %v: %s", err, out)
	}
	c.RestartBrokerOf(n)
	c.WaitHealthy()
	return func() {
		n.Broker.Stop(t)
		succeeds(t, os.RemoveAll(n.Broker.DataDir()))
		succeeds(t, os.Rename(backup, n.Broker.DataDir()))
		c.RestartBrokerOf(n)
	}
}
