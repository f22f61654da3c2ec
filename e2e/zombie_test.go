//go:build e2e

package e2e

import (
	"context"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestZombieAppend stops a broker (SIGSTOP) while records are produced, so that
// Produce requests wait in its sockets, kills its proxy with -9 and starts it
// again, and lets the broker go on: what the dead proxy sent executes beside
// what the new one sends. E2E_ZOMBIES sets how often.
func TestZombieAppend(t *testing.T) {
	c := harness.SharedCluster(t)
	rounds := harness.EnvInt(t, "E2E_ZOMBIES", 6)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(2+rounds/2)*time.Minute)
	defer cancel()
	const topic, partitions = "zombie", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	w := harness.StartWorkload(t, c.Bootstrap(), topic, partitions, 50*time.Millisecond, "p1", "p2")
	settle := func(n int) {
		t.Helper()
		ctx, cancel := context.WithTimeout(ctx, harness.SettleWithin)
		defer cancel()
		if err := w.H.WaitAcks(ctx, partitions, time.Now(), n); err != nil {
			t.Fatal(err)
		}
	}
	settle(5)
	for round := range rounds {
		n := c.Nodes[round%len(c.Nodes)]
		if err := n.Broker.Proc.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		// Some rounds kill while the stopped broker's node still leads, some
		// after leadership has moved away and everything was acknowledged.
		if round%3 == 0 {
			settle(3)
		} else {
			waitAny(t, ctx, w, 30)
		}
		if err := n.Proc.Kill9(); err != nil {
			t.Fatal(err)
		}
		n.StartProxy(t)
		if round%2 == 0 {
			harness.WaitFor(t, "the new proxy", harness.HealthyWithin, func(ctx context.Context) error {
				_, err := n.Status(ctx)
				return err
			})
		}
		if err := n.Broker.Proc.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		settle(3)
		c.WaitHealthy()
		c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
		c.Trusted(ctx)
	}
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Errorf("wait for the last answers: %v", err)
	}
	c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	c.Verify()
	_, acked := w.H.Counts()
	t.Logf("%d rounds, %d records acknowledged", rounds, acked)
}

// waitAny returns when n more records were acknowledged, whatever the partition.
func waitAny(t *testing.T, ctx context.Context, w *harness.Workload, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, harness.SettleWithin)
	defer cancel()
	count := func() (all int) {
		for _, times := range w.H.AckTimes {
			all += len(times)
		}
		return all
	}
	first := -1
	if err := w.H.WaitFor(ctx, func() bool {
		if first < 0 {
			first = count()
		}
		return count() >= first+n
	}); err != nil {
		t.Fatal(err)
	}
}
