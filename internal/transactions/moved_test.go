package transactions_test

import (
	"testing"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// A producer of Kafka's second protocol adds no partition, and does not wait until its transaction has
// ended. No batch may get into the transaction before its own.
func TestMovedProducerAddsNothing(t *testing.T) {
	r := start(t, clustertest.Running, nil)
	r.producer("another", clustertest.Wait) // transactions are on
	r.Submit(r.Members[1].Node, fsm.CatalogGroup, fsm.KindAdoptTransactionalIDs, fsm.AdoptTransactionalIDs{MaxIDs: 10,
		IDs: []fsm.AdoptedTransactionalID{{Name: []byte("moved"), Producer: 3, Epoch: 5, TimeoutMs: 600_000}}})
	c := &client{r: r, TransactionalProducer: proxy.TransactionalProducer{ID: "moved", Producer: 3, Epoch: 5}}
	const rounds = 10
	for i := range rounds {
		r.is("a batch", c.send(1), nil)
		if state := c.state(); state != "Ongoing" {
			t.Fatalf("the batch of transaction %d got into one that is %s", i, state)
		}
		r.is("the end", c.end(i%2 == 1), nil)
	}
	r.ends(0, 2*rounds)
	r.lastIs(1, "commit")
}
