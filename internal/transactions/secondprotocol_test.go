package transactions_test

import (
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

func (r *rig) secondProducer(timeout time.Duration) *client {
	c := r.producer("second", timeout)
	c.secondProtocol = true
	return c
}

func TestDelayedRequestsOfAnAbortedTransactionAreFenced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		c := r.secondProducer(time.Hour)
		r.is("a batch", c.send(1), nil)
		delayed := *c
		r.is("the abort", c.endAndRaise(false), nil)

		r.is("the next transaction's offsets", c.stageUnadded(3), nil)
		r.is("its batch", c.send(1), nil)
		r.is("a delayed batch", delayed.send(1), kerr.InvalidProducerEpoch)
		r.is("a delayed first batch", delayed.send(2), kerr.InvalidProducerEpoch)
		r.is("delayed offsets", delayed.stageUnadded(9), kerr.ProducerFenced)
		r.is("a delayed abort", delayed.endAndRaise(false), kerr.ProducerFenced)

		r.is("the commit", c.endAndRaise(true), nil)
		r.ends(0, 4, 0)
		r.offsetIs("committed", "[{orders 0 3 0  false}]")
	})
}

// The epoch that a producer of the first protocol gets back would name a second transaction.
func TestTimedOutEpochIsNotRestored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		c := r.secondProducer(time.Second)
		r.is("a batch", c.send(1), nil)
		c.becomes("CompleteAbort")

		delayed := *c
		r.is("the commit", c.endAndRaise(true), kerr.ProducerFenced)
		r.is("the abort", c.endAndRaise(false), nil)
		r.is("the next transaction's batch", c.send(2), nil)
		r.is("a delayed batch", delayed.send(1), kerr.InvalidProducerEpoch)
	})
}

// The partition has not got the marker of the first transaction yet, and its leader has verified that transaction for this epoch.
func TestChangeOfProtocolPutsNoBatchIntoTheLastTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		c := r.producer("tx", time.Hour)
		for i := range 10 {
			c.secondProtocol = false
			c.write(1)
			r.is("the commit", c.end(true), nil)

			c.secondProtocol = true
			r.is("a batch", c.send(1), nil)
			if state := c.state(); state != "Ongoing" {
				t.Fatalf("the batch of round %d got into a transaction that is %s", i, state)
			}
			r.is("the abort", c.endAndRaise(false), nil)
		}
		r.ends(0, 40, 0)
	})
}

func TestAbortAfterATimeoutInTheLastEpoch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		c := r.moved(math.MaxInt16 - 2)
		c.secondProtocol = true
		r.is("the last epoch", c.init(time.Second), nil)
		r.is("a batch", c.send(1), nil)
		c.becomes("CompleteAbort")

		retry := *c
		r.is("the abort", c.endAndRaise(false), nil)
		r.is("its retry", retry.endAndRaise(false), nil)
		if retry.TransactionalProducer != c.TransactionalProducer || c.Epoch != 0 {
			t.Errorf("the abort gave %+v, and its retry %+v", c.TransactionalProducer, retry.TransactionalProducer)
		}
		r.is("the next batch", c.send(1), nil)
	})
}

func TestFencedProducerCostsNoCommand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const batches = 100
		r := start(t, clustertest.Running, nil)
		fenced, coordinator := r.secondProducer(time.Hour), r.leader(fsm.CatalogGroup).Cluster.Transactions
		r.is("a batch", fenced.send(0), nil)
		r.is("the commit", fenced.endAndRaise(true), nil)
		r.secondProducer(time.Hour)

		before := coordinator.CatalogIndex()
		for range batches {
			r.is("a batch", fenced.send(1), kerr.InvalidProducerEpoch)
		}
		if entries := coordinator.CatalogIndex() - before; entries > batches/2 {
			t.Errorf("%d batches have cost %d entries", batches, entries)
		}
	})
}

// Their batches wait for markers that the stalled broker lacks. More of them wait than a node makes calls at once.
func TestWaitingProducersDoNotDelayOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		r.Until("spread leaders", func() bool { return r.leader(1) != r.leader(0) && r.leader(1) != r.leader(2) })
		var waiting []*client
		for i := range 150 {
			c := r.producer(fmt.Sprint("waiting-", i), time.Hour)
			c.secondProtocol = true
			r.is("a batch", c.send(1), nil)
			waiting = append(waiting, c)
		}

		stalled, leader := r.leader(1), r.leader(2)
		r.hold(stalled)
		var sending sync.WaitGroup
		for _, c := range waiting {
			r.is("the commit", c.endAndRaise(true), nil)
			sending.Go(func() { c.sendTo(leader, 2, clustertest.Wait) })
		}
		<-time.After(time.Second) // in simulated time

		healthy, began := r.secondProducer(time.Hour), time.Now()
		r.is("another producer's batch", healthy.send(2), nil)
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("it has taken %s", took)
		}
		stalled.Applier.Release(nil)
		sending.Wait()
	})
}

func TestOneCommandAddsAllPartitionsOfARequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		c := r.secondProducer(time.Hour)
		in := proxy.ProduceTransaction{ID: c.ID, Adds: []proxy.TopicPartition{r.topic.At(0), r.topic.At(1), r.topic.At(2)}}

		done := make(chan proxy.AppendResult, 1)
		r.leader(1).Cluster.Transactions.AppendInTransaction(r.Ctx(), in, r.topic, 1, kafkawire.Part{Batch: c.batch(1)},
			time.Now().Add(clustertest.Wait), func(a proxy.AppendResult) { done <- a })
		r.is("the first batch", (<-done).Code, nil)
		if got := c.describe().Partitions; len(got) != len(in.Adds) {
			t.Errorf("the transaction has the partitions %v", got)
		}
	})
}
