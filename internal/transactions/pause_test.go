package transactions_test

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
)

// pause begins a restore's pause of the topic, and returns once it waits for the open transactions.
func (r *rig) pause() <-chan error {
	m := r.Members[1]
	paused := make(chan error, 1)
	go func() {
		_, err := m.Cluster.Requests.PauseTopic(r.Ctx(), r.topic.ID)
		paused <- err
	}()
	r.Holds(m, fsm.CatalogGroup, "the pause waits for transactions", func(g *fsm.Group) bool {
		t := g.Catalog.Topics[r.topic.ID]
		return t.Pause != nil && t.Pause.TransactionsBelow > 0 && t.Configured == t.Revision
	})
	return paused
}

func TestPauseLetsOnlyOpenTransactionsFinish(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		open, later := r.producer("open", clustertest.Wait), r.producer("later", clustertest.Wait)
		open.write(0)
		paused := r.pause()

		r.is("AddPartitionsToTxn", later.add(0), nil)
		r.is("a batch of a later transaction", later.sendTo(r.leader(0), 0, clustertest.Wait), kerr.NotEnoughReplicas)
		open.write(1)
		r.is("the commit", open.end(true), nil)
		if err := <-paused; err != nil {
			t.Fatal(err)
		}
		r.ends(2, 2)
	})
}

// The catalog's leader ends the pause of a node that it takes for dead. A transaction that writes then would be cut in two.
func TestInterruptedPauseFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		open, later := r.producer("open", clustertest.Wait), r.producer("later", clustertest.Wait)
		open.write(0)
		paused := r.pause()

		if err := r.Members[2].Cluster.Requests.ResumeTopic(r.Ctx(), r.topic.ID); err != nil {
			t.Fatal(err)
		}
		later.write(0)
		r.is("the commit", open.end(true), nil)
		if err := <-paused; err == nil {
			t.Error("the topic counts as paused, although a transaction with records in it is open")
		}
	})
}
