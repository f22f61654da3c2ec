package clientview_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
)

func TestMetadataAwaitsTheEndOfATransfer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		readyAfter time.Duration // the successor's broker
		named      bool
	}{"it is ready soon": {20 * time.Millisecond, true}, "it stays offline": {time.Hour, false}} {
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.Running(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Hour })
			topic := r.Create(r.Members[1], "t", 1)
			old := r.LeaderOf(0)
			to := old.ID%3 + 1
			r.Produce(old, topic, 0, clustertest.Batch(-1, 0, "x"))
			next := r.Members[to].Applier
			ready := func(is bool) { next.Edit(func() { next.Unready[fsm.TP(topic.At(0))] = !is }) }

			// The election takes less time than a message to the third node.
			const distance = 5 * time.Millisecond
			third := to%3 + 1
			r.Net.SetLength(third, old.ID, distance)
			r.Net.SetLength(third, to, distance)

			ready(false)
			defer time.AfterFunc(c.readyAfter, func() { ready(true) }).Stop()
			began := time.Now()
			if err := old.Cluster.GroupOf(topic.ID, 0).Transfer(t.Context(), to, "a test"); err != nil {
				t.Fatal(err)
			}

			// All are asked at once, or the wait of the first would cover the others.
			var asked sync.WaitGroup
			for _, m := range r.Members {
				asked.Go(func() {
					m.Cluster.AwaitNewLeaders(t.Context())
					s, _ := m.Cluster.Published()
					if got := clustertest.Leads(s, "t", 0); (got == to) != c.named || time.Since(began) > 600*time.Millisecond {
						t.Errorf("%s: node %d names leader %d after %s; the successor is %d", name, m.ID, got, time.Since(began), to)
					}
				})
			}
			asked.Wait()
		})
	}
}
