//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestLateAppend holds back what a proxy sends its broker, kills the proxy with
// -9, lets a new one append the same batches over new connections, and only
// then lets the broker have what the dead one sent. The log end offset alone
// would not tell the two apart: the broker must know the late ones by the
// applier's sequence. In every second round they come while the new proxy is
// still comparing.
func TestLateAppend(t *testing.T) {
	relays := map[*harness.Broker]*relay{}
	c := harness.NewClusterWith(t, harness.ClusterOpts{Via: func(b *harness.Broker) string {
		relays[b] = startRelay(t, b.Addr())
		return relays[b].addr()
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	const topic, partitions = "late", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	w := harness.StartWorkload(t, c.Bootstrap(), topic, partitions, 100*time.Millisecond, "p1", "p2")
	settle := func() {
		t.Helper()
		ctx, cancel := context.WithTimeout(ctx, harness.SettleWithin)
		defer cancel()
		if err := w.H.WaitAcks(ctx, partitions, time.Now(), 5); err != nil {
			t.Fatal(err)
		}
	}
	settle()
	for round := range 6 {
		n := c.Nodes[round%len(c.Nodes)]
		r := relays[n.Broker]
		release := r.hold()
		t.Cleanup(release)
		// Some Produce requests; the probe of the broker's health is far less.
		harness.WaitFor(t, "appends to be held back", 10*time.Second, func(context.Context) error {
			if got := r.holds(); got < 600 {
				return fmt.Errorf("%d bytes are", got)
			}
			return nil
		})
		if err := n.Proc.Kill9(); err != nil {
			t.Fatal(err)
		}
		n.StartProxy(t)
		if round%2 == 0 {
			c.WaitHealthy()
			c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
		} else {
			harness.WaitFor(t, "the new proxy", harness.HealthyWithin, func(ctx context.Context) error {
				_, err := n.Status(ctx)
				return err
			})
		}
		held := r.holds()
		release()
		settle()
		c.WaitHealthy()
		c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
		c.Trusted(ctx)
		t.Logf("round %d: node %d, %d bytes came late", round+1, n.ID, held)
	}
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Errorf("wait for the last answers: %v", err)
	}
	c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	c.Verify()
}
