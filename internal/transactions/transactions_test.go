package transactions_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

func (r *rig) offsetIs(what, want string) {
	r.T.Helper()
	got, err := r.leader(fsm.CatalogGroup).Cluster.Committed(r.Ctx(), []string{"g"})
	if err != nil || fmt.Sprint(got["g"]) != want {
		r.T.Fatalf("%s: the offsets are %v (%v), want %s", what, got["g"], err, want)
	}
}

func TestCommitAndAbort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		c := r.producer("tx", time.Hour)
		r.is("a batch outside a transaction", c.send(1), kerr.InvalidTxnState)
		c.write(0, 1)
		r.is("a batch for a partition that was not added", c.send(2), kerr.InvalidTxnState)
		r.is("a partition without records", c.add(2), nil)
		leader := r.leader(1).Cluster.Transactions
		if stable, end, known := leader.StableOffset(r.topic.At(1)); stable != 0 || end != 1 || !known {
			t.Errorf("stable offset %d, end %d, known %t", stable, end, known)
		}
		if all, err := leader.Producers(r.topic.At(1)); err != nil || len(all) != 1 || all[0].Producer != c.Producer || all[0].FirstOffset != 0 {
			t.Errorf("producers %+v, %v", all, err)
		}
		for _, m := range r.Members {
			all, err := m.Cluster.Transactions.ListTransactions(r.Ctx())
			if listed := len(all) == 1 && all[0].State == "Ongoing" && !all[0].Began.IsZero(); err == nil && listed != (m == c.at) {
				t.Errorf("node %d lists %+v", m.ID, all)
			}
		}
		r.is("commit", c.end(true), nil)
		r.ends(2, 2, 0)
		r.lastIs(1, "commit")
		r.is("a batch after the commit", c.send(1), kerr.InvalidTxnState)
		for range 20 { // the partition's leader remembers the last yes, and its catalog is behind
			r.is("AddPartitionsToTxn", c.add(1), nil)
			if c.sendTo(r.leader(1), 1, clustertest.Wait) == kerr.NotEnoughReplicas.Code {
				t.Fatal("a batch is proposed for the transaction before")
			}
			r.is("the batch again", c.send(1), nil)
			r.is("abort", c.end(false), nil)
		}
		r.ends(2, 42, 0)
		r.lastIs(1, "abort")
		c.becomes("CompleteAbort")
	})
}

// EndTxn gets its response at once. The next transaction, and whoever asks for stable offsets, waits until the leaders'
// brokers have the markers.
func TestEndWaitsForTheBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, func(c *clustertest.Config) { c.Transactions.StuckAfter = time.Millisecond })
		c := r.producer("tx", time.Hour)
		c.write(1, 2)
		r.is("TxnOffsetCommit", c.stage(7), nil)
		r.offsetIs("staged", "[{orders 0 -1 -1  true}]")
		slow := r.leader(2)
		waiting := r.hold(slow)
		r.is("commit", c.end(true), nil)
		next := make(chan int16, 1)
		c.at.Cluster.Transactions.AddPartitions(c.TransactionalProducer, []proxy.TopicPartition{r.topic.At(1)}, func(code int16) { next <- code })
		waiting(1)
		r.Reports(slow, "the marker that lacks", func(s status.Cluster) bool {
			return s.Transactions.Open == 1 && slices.ContainsFunc(s.Problems(), func(p string) bool { return strings.Contains(p, `"tx" is decided and does not end`) })
		})
		r.offsetIs("decided", "[{orders 0 7 0  true}]")
		if state := c.state(); state != "PrepareCommit" || len(next) > 0 {
			t.Fatalf("%s, and %d answers to the next transaction", state, len(next))
		}
		slow.Applier.Release(nil)
		r.is("the next transaction", <-next, nil)
		r.offsetIs("ended", "[{orders 0 7 0  false}]")
		r.ends(0, 2, 2)
	})
}

func TestWaitForAnEndIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, func(c *clustertest.Config) { c.Transactions.EndWait = 50 * time.Millisecond })
		c := r.producer("tx", time.Hour)
		c.write(1)
		waiting := r.hold(r.leader(1))
		r.is("commit", c.end(true), nil)
		waiting(1)
		r.is("the next transaction", c.add(1), kerr.ConcurrentTransactions)
		r.is("the commit again", c.end(true), nil)

		// A deleted partition needs no marker.
		r.Submit(c.at.Node, fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: r.topic.ID})
		c.becomes("CompleteCommit")
	})
}

// A truncation removes the marker before a broker has it. The end comes again.
func TestTruncatedMarkerIsWrittenAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		c := r.producer("tx", time.Hour)
		c.write(1)
		m := r.leader(1)
		var cut fsm.Truncate
		m.Node.Group(1).Read(func(g *fsm.Group) {
			cut = fsm.Truncate{TP: r.at(1), Index: g.Index, Offset: 1, Hash: g.Partitions[r.at(1)].Hash, Sequence: g.Partitions[r.at(1)].Sequence}
		})
		waiting := r.hold(m)
		r.is("commit", c.end(true), nil)
		waiting(1)
		r.Submit(m.Node, 1, fsm.KindTruncate, cut)
		m.Applier.Release(&apply.TruncationError{Offset: 1})
		c.becomes("CompleteCommit")
		r.ends(0, 2, 0)
		r.lastIs(1, "commit")
	})
}

func TestProducerIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		late := r.producer("late", 20*time.Millisecond)
		r.is("AddPartitionsToTxn", late.add(1), nil)
		late.becomes("CompleteAbort")
		r.is("a batch after the timeout", late.send(1), kerr.InvalidProducerEpoch)
		r.is("a commit after the timeout", late.end(true), kerr.ProducerFenced)

		old := r.producer("tx", time.Hour)
		old.write(1, 2)
		r.is("TxnOffsetCommit", old.stage(7), nil)
		next := r.producer("tx", time.Hour) // in one request, which waits for the abort
		if stable, end, _ := r.leader(2).Cluster.Transactions.StableOffset(r.topic.At(2)); stable != 2 || end != 2 {
			t.Errorf("the successor begins at stable offset %d of %d", stable, end)
		}
		r.lastIs(1, "abort")
		r.offsetIs("aborted", "[]")
		next.write(1)
		r.is("a batch of the fenced producer", old.send(1), kerr.InvalidProducerEpoch)
		r.is("its commit", old.end(true), kerr.ProducerFenced)
	})
}

func TestLateEndTxnAtTheCoordinator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		c := r.producer("tx", time.Hour)
		c.write(1)
		left := c.TransactionalProducer
		c.connect(c.at)
		r.is("the repeated commit", c.end(true), nil)
		c.write(1)
		done := make(chan int16, 1)
		c.at.Cluster.Transactions.EndTransaction(left, true, func(code int16) { done <- code })
		r.is("the late commit", <-done, kerr.NotCoordinator)
		r.is("abort", c.end(false), nil)
		r.ends(0, 4, 0)
		r.lastIs(1, "abort")
	})
}

func TestAbortAllFromAnyNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		a, b := r.producer("a", time.Hour), r.producer("b", time.Hour)
		a.write(0, 1)
		b.write(1)
		other := r.Members[a.at.ID%3+1].Cluster.Transactions
		if open, err := other.OpenTransactions(r.Ctx()); err != nil || len(open) != 2 || open[0].ID != "a" || len(open[0].Partitions) != 2 {
			t.Fatalf("%+v, %v", open, err)
		}
		if err := other.AbortAll(r.Ctx()); err != nil {
			t.Fatal(err)
		}
		if open, err := other.OpenTransactions(r.Ctx()); err != nil || len(open) != 0 {
			t.Errorf("%+v, %v", open, err)
		}
		r.ends(2, 4, 0)
		r.is("a commit", a.end(true), kerr.ProducerFenced)
	})
}

func TestIDsAreForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, func(c *clustertest.Config) { c.Transactions.MaxIDs, c.Transactions.ForgetAfter = 1, 2*time.Second })
		first, second := r.producer("a", time.Hour), r.producer("b", time.Hour)
		r.is("the id that made room", first.add(0), kerr.InvalidProducerIDMapping)
		r.Reports(r.Members[2], "the limit", func(s status.Cluster) bool { return strings.Contains(fmt.Sprint(s.Warnings()), "transactions.max_ids") })
		second.becomes("")
	})
}

func TestSwitchFollowsTheBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		open, idle := r.producer("a", time.Hour), r.producer("b", time.Hour)
		open.write(1)
		failed := &broker.Profile{Transactions: broker.TransactionSupport{Examined: true, Reason: "it writes a marker twice"}}
		r.Members[3].Broker.Set(announce.BrokerReport{Up: true, Profile: failed})
		for _, m := range r.Members {
			r.Sees(m, "why there are no transactions", func(s *clientview.Published) bool {
				return !s.View.Transactions && strings.Contains(s.View.NoTransactions, "node 3") && strings.Contains(s.View.NoTransactions, "a marker twice")
			})
		}
		r.is("a new transaction", idle.add(1), kerr.InvalidTxnState)
		r.is("an open one ends", open.end(true), nil)
		r.ends(0, 2, 0)
		r.Members[3].Broker.Set(announce.BrokerReport{Up: true})
		r.Reports(r.Members[2], "transactions", func(s status.Cluster) bool { return s.Transactions.On && s.Transactions.Reason == "" })
		r.Stop(3) // that says nothing about its broker
		idle.write(1)
	})
}
