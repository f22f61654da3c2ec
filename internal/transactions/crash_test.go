package transactions_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/testkit/clustertest"
)

// One transaction is open when the coordinator stops, and one has its marker in one group of two.
func TestNextCoordinatorGoesOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		open, decided := r.producer("open", time.Hour), r.producer("decided", time.Hour)
		open.write(0)
		r.is("TxnOffsetCommit", open.stage(7), nil)
		decided.write(1, 2)
		slow := r.leader(2)
		waiting := r.hold(slow)
		r.is("commit", decided.end(true), nil)
		waiting(1)
		gone := r.producer("gone", 2*time.Second)
		r.is("AddPartitionsToTxn", gone.add(1), nil)
		r.Stop(open.at.ID)
		slow.Applier.Release(nil)

		decided.becomes("CompleteCommit")
		r.is("the repeated commit", decided.end(true), nil)
		r.is("a batch", open.send(0), nil)
		r.is("the commit of the open one", open.end(true), nil)
		open.becomes("CompleteCommit")
		r.offsetIs("committed", "[{orders 0 7 0  false}]")
		gone.becomes("CompleteAbort") // at the next leader's timeout
		r.ends(3, 2, 2)
	})
}

// The leader of a partition stops with a batch and an end under way.
func TestNextLeaderOfAPartitionGoesOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		writing, prepared := r.producer("writing", time.Hour), r.producer("ending", time.Hour)
		writing.write(1)
		prepared.write(1)
		old := r.leader(1)
		waiting := r.hold(old)
		sent := make(chan int16, 1)
		go func() { sent <- writing.sendTo(old, 1, clustertest.Wait) }()
		waiting(1)
		r.is("commit", prepared.end(true), nil)
		waiting(2)
		r.Stop(old.ID)
		<-sent
		r.is("the repeated batch", writing.send(1), nil)
		prepared.becomes("CompleteCommit")
		r.is("commit", writing.end(true), nil)
		r.ends(0, 5, 0) // three records, two markers
	})
}

// A coordinator that is cut off says neither yes nor no, and a partition's leader that is cut off from the
// coordinator does not call a transaction invalid.
func TestReplacedCoordinatorDecidesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Linked, nil)
		c := r.producer("tx", time.Hour)
		c.write(1)
		old, stale := c.at, c.TransactionalProducer
		others := slices.DeleteFunc([]int32{1, 2, 3}, func(id int32) bool { return id == old.ID })
		r.Cut(old.ID, others...)
		done := make(chan int16, 1)
		old.Cluster.Transactions.EndTransaction(stale, false, func(code int16) { done <- code })
		unknown := *c
		unknown.ID = "begun elsewhere"
		if code := unknown.sendTo(old, 0, 100*time.Millisecond); !kerr.IsRetriable(kerr.ErrorForCode(code)) {
			t.Errorf("a batch at the node that is cut off: %v", kerr.ErrorForCode(code))
		}
		r.Until("another coordinator", func() bool { return r.leader(fsm.CatalogGroup) != old })
		c.at = nil
		r.is("commit", c.end(true), nil)
		r.Heal()
		r.is("the abort at the old coordinator", <-done, kerr.NotCoordinator)
		r.ends(0, 2, 0)
		r.lastIs(1, "commit")
	})
}

// recover stops all nodes, and starts one as a cluster of its own.
func (r *rig) recover(id int32) {
	r.T.Helper()
	r.Stop(1, 2, 3)
	n := raftnode.New(raftnode.Config{ClusterID: "test", NodeID: id, DataDir: r.DataDir(id), Peers: r.Peers, Groups: clustertest.Groups,
		LogStore: raftnode.StoreWAL, SegmentBytes: 1 << 20, Timing: raftnode.Timing{StoreTimeout: clustertest.Wait}, Logger: hclog.NewNullLogger()})
	n.UseNetwork(r.Net.Host(id))
	if _, err := n.Recover(func(*fsm.RecoveryPlan, *fsm.Catalog) error { return nil }); err != nil {
		r.T.Fatal(err)
	}
	r.Start(id)
}

// The survivor's groups and its catalog stopped at different moments.
func TestRecoveryEndsEveryTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		open, marked, ended := r.producer("open", time.Hour), r.producer("marked", time.Hour), r.producer("ended", time.Hour)
		replaced := r.producer("replaced", time.Hour)
		r.is("AddPartitionsToTxn", replaced.add(0), nil)
		open.write(0)
		marked.write(1, 2)
		r.is("TxnOffsetCommit", ended.stage(0), nil) // no partition learns of its commit
		r.is("TxnOffsetCommit", marked.stage(1), nil)
		r.is("commit", ended.end(true), nil)
		ended.becomes("CompleteCommit")
		m := open.at
		numbers := make(map[string]partlog.Transaction)
		m.Node.Catalog().Read(func(g *fsm.Group) {
			for id := range g.Catalog.Transactions.All() {
				numbers[id.Name] = id.Current
			}
		})
		r.is("abort", replaced.end(false), nil)
		r.is("AddPartitionsToTxn", replaced.add(0), nil) // the catalog forgets the outcome

		// The catalog has lost a commit, and a whole transaction. Group 2 has lost three markers.
		r.Submit(m.Node, 1, fsm.KindEndTransaction, fsm.EndTransaction{Transaction: numbers["marked"], Outcome: partlog.Commit, Partitions: []fsm.TP{r.at(1)}})
		lost := &client{r: r}
		lost.Producer = 99
		for c, number := range map[*client]partlog.Transaction{ended: numbers["ended"], replaced: numbers["replaced"], lost: {Number: 99, Writer: partlog.NewWriter(99)}} {
			done := make(chan fsm.Result, 1)
			r.leader(2).Node.Group(2).Propose(fsm.AppendInTransactionCommand(r.at(2), number, c.batch(2)), func(res fsm.Result, _ error) { done <- res })
			if res := <-done; res.Verdict != fsm.Appended {
				t.Fatalf("%+v", res)
			}
		}
		r.HoldsPartition(m, 1, r.at(1), "the marker", func(p *fsm.Partition) bool { return p.NextOffset == 2 })
		r.HoldsPartition(m, 2, r.at(2), "the batches", func(p *fsm.Partition) bool { return p.NextOffset == 4 })
		r.HoldsPartition(m, 0, r.at(0), "the batch", func(p *fsm.Partition) bool { return p.NextOffset == 1 })
		r.recover(m.ID)

		r.ends(2, 2, 8)
		r.lastIs(0, "abort")
		r.is("a commit from before", ended.end(true), kerr.ProducerFenced)
		r.Reports(r.Members[m.ID], "the outcomes that differ", func(s status.Cluster) bool {
			all := fmt.Sprint(s.Warnings())
			return strings.Count(all, "after the recovery") == 1 && strings.Contains(all, "a transaction is aborted in orders/2, and had ended in the catalog")
		})
		marked.becomes("CompleteCommit")
		r.Holds(r.Members[m.ID], fsm.CatalogGroup, "the transaction's offset", func(g *fsm.Group) bool {
			group := g.Catalog.Consumers.Groups["g"]
			return group != nil && group.Offsets[r.at(0)].Offset == 1
		})
		r.producer("open", time.Hour).write(0, 2)
	})
}

// The catalog has lost the transaction, so no coordinator would end it a second time.
func TestTruncatedMarkerOfARecoveryIsWrittenAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		m, lost := r.leader(1), &client{r: r}
		lost.Producer = 99
		command := fsm.AppendInTransactionCommand(r.at(1), partlog.Transaction{Number: 99, Writer: partlog.NewWriter(99)}, lost.batch(1))
		if res, err := m.Node.Group(1).ProposeAndWait(r.Ctx(), command); err != nil || res.Verdict != fsm.Appended {
			t.Fatalf("%+v, %v", res, err)
		}
		cut := fsm.Truncate{TP: r.at(1), Offset: 1}
		m.Node.Group(1).Read(func(g *fsm.Group) { cut.Hash, cut.Sequence = g.Partitions[cut.TP].Hash, g.Partitions[cut.TP].Sequence })

		r.recover(m.ID)
		m = r.Members[m.ID]
		r.ends(0, 2, 0)
		r.Holds(m, fsm.CatalogGroup, "the end of the recovery", func(g *fsm.Group) bool { return g.Catalog.Transactions.FinishedRecovery == g.Recovery })

		m.Node.Group(1).Read(func(g *fsm.Group) { cut.Index = g.Index })
		if res, err := m.Node.Group(1).ProposeAndWait(r.Ctx(), fsm.Control(fsm.KindTruncate, cut)); err != nil || res.Verdict == fsm.Rejected {
			t.Fatalf("%+v, %v", res, err)
		}
		r.ends(0, 2, 0)
		r.lastIs(1, "abort")
	})
}

// The end of a later transaction tells a partition to forget all completed ones. But only the partition knows a transaction that the
// catalog has lost, so it must remember that transaction for as long as its marker may be truncated.
func TestMarkerOfARecoveryIsRememberedUntilTheBrokerHasIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		m := r.leader(1)
		tp := r.at(1)
		lost := &client{r: r}
		lost.Producer = 99
		transaction := partlog.Transaction{Number: 99, Writer: partlog.NewWriter(99)}
		res, err := m.Node.Group(1).ProposeAndWait(r.Ctx(), fsm.AppendInTransactionCommand(tp, transaction, lost.batch(1)))
		if err != nil || res.Verdict != fsm.Appended {
			t.Fatalf("%+v, %v", res, err)
		}
		cut := fsm.Truncate{TP: tp, Offset: 1}
		m.Node.Group(1).Read(func(g *fsm.Group) {
			cut.Hash = g.Partitions[tp].Hash
			cut.Sequence = g.Partitions[tp].Sequence
		})

		r.recover(m.ID)
		m = r.Members[m.ID]
		r.ends(0, 2, 0)
		later := r.producer("later", time.Hour)
		commitWithBrokerAt := func(end int64) {
			m.Applier.Edit(func() { m.Applier.Ends = map[fsm.TP]int64{tp: end} })
			// The transaction has no records, so it gets no marker and completes without the broker.
			r.is("AddPartitionsToTxn", later.add(1), nil)
			r.is("commit", later.end(true), nil)
			later.becomes("CompleteCommit")
		}

		commitWithBrokerAt(1) // the broker has the record, but not the marker
		m.Node.Group(1).Read(func(g *fsm.Group) { cut.Index = g.Index })
		res, err = m.Node.Group(1).ProposeAndWait(r.Ctx(), fsm.Control(fsm.KindTruncate, cut))
		if err != nil || res.Verdict == fsm.Rejected {
			t.Fatalf("%+v, %v", res, err)
		}
		r.HoldsPartition(m, 1, tp, "the truncated marker again", func(p *fsm.Partition) bool { return p.NextOffset == 2 })
		r.lastIs(1, "abort")

		commitWithBrokerAt(2)
		r.HoldsPartition(m, 1, tp, "no transaction from before the recovery", func(p *fsm.Partition) bool {
			return p.MarkersEndBelow(transaction.Number+1) == 0
		})
	})
}

// A topic that was created again takes any first sequence.
func TestSecondBatchDoesNotOvertakeTheFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		if err := r.Members[1].Cluster.DeleteTopic(r.Ctx(), r.topic); err != nil {
			t.Fatal(err)
		}
		r.topic = r.Create(r.Members[1], "orders", 1)
		m := r.leader(clustertest.TopicGroup(r.topic, 0))
		r.Sees(m, "the new topic", func(s *clientview.Published) bool { return s.Topic(r.topic.ID, "orders") != nil })
		first := r.producer("tx", time.Hour)
		r.is("without time to ask the coordinator", first.sendTo(m, 0, 0), kerr.NotEnoughReplicas)
		r.is("AddPartitionsToTxn", first.add(0), nil)
		second := *first
		second.sequences[0]++
		r.is("the second batch", second.sendTo(m, 0, clustertest.Wait), kerr.NotEnoughReplicas)
		r.is("the first again", first.sendTo(m, 0, clustertest.Wait), nil)
		r.is("the second again", second.sendTo(m, 0, clustertest.Wait), nil)
	})
}
