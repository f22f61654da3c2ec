package transactions_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// moved returns a producer that came with a broker.
func (r *rig) moved(epoch int16) *client {
	r.producer("another", clustertest.Wait) // transactions are on
	r.Submit(r.Members[1].Node, fsm.CatalogGroup, fsm.KindAdoptTransactionalIDs, txnids.AdoptTransactionalIDs{MaxIDs: 10,
		IDs: []txnids.AdoptedTransactionalID{{Name: []byte("moved"), Producer: 3, Epoch: epoch, TimeoutMs: 600_000}}})
	return &client{r: r, ID: "moved", Producer: 3, Epoch: epoch}
}

// endAndRaise is EndTxn in the second protocol.
func (c *client) endAndRaise(commit bool) int16 {
	return c.call(func(t proxy.Transactions, done func(int16)) {
		t.EndAndRaise(c.r.Ctx(), c.TransactionalProducer, commit, func(producer int64, epoch, code int16) {
			if producer >= 0 {
				c.Producer, c.Epoch, c.sequences = producer, epoch, [clustertest.Groups]int32{}
			}
			done(code)
		})
	})
}

// A producer of Kafka's second protocol adds no partition, and does not wait until its transaction has
// ended. No batch may get into the transaction before its own, or into the one after it.
func TestMovedProducerAddsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		const rounds = 10
		c := r.moved(math.MaxInt16 - rounds/2)
		var late client // of the transaction before; until its markers, a batch may still join that one
		for i := range rounds {
			r.is("a batch", c.send(1), nil)
			if state := c.state(); state != "Ongoing" {
				t.Fatalf("the batch of transaction %d got into one that is %s", i, state)
			}
			for _, partition := range []int32{0, 1} {
				if i > 0 && late.send(partition) == 0 {
					t.Fatalf("partition %d takes a late batch into transaction %d", partition, i)
				}
			}
			late = *c
			r.is("the end", c.endAndRaise(i%2 == 1), nil)
		}
		r.ends(0, 2*rounds)
		r.lastIs(1, "commit")
		if c.Producer < fsm.ClientProducerBase {
			t.Errorf("after its last epoch it is producer %d", c.Producer)
		}
	})
}

func TestOffsetsBeginTheTransactionOfAMovedProducer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		c, before := r.moved(5), time.Now().Add(-time.Hour)
		for offset := range int64(2) { // the second waits for the end of the first
			r.is("TxnOffsetCommit", c.stageUnadded(offset), nil)
			if got := c.describe(); got.State != "Ongoing" || got.Began.Before(before) {
				t.Fatalf("the transaction is %s since %s", got.State, got.Began)
			}
			late := *c
			r.is("the commit", c.endAndRaise(true), nil)
			r.is("late offsets", late.stageUnadded(9), kerr.ProducerFenced)
		}
	})
}

// A member of the previous release would not apply such commands as the others do.
func TestSecondProtocolWaitsForItsFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, func(c *clustertest.Config) { c.UnknownLevels = fsm.FeatureLevel - fsm.SecondProtocolLevel + 1 })
		c := r.producer("tx", time.Hour)
		c.secondProtocol = true
		r.is("a batch without AddPartitionsToTxn", c.send(1), kerr.InvalidTxnState)
		for range 2 {
			c.write(1)
			r.is("the commit", c.endAndRaise(true), nil)
		}
		r.ends(0, 4)
		if c.sequences[1] != 2 {
			t.Error("the producer was told to begin its sequence again")
		}
	})
}
