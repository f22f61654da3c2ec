package requests_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/replica/apply"
	"lockstep/internal/requests"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// A batch is acknowledged with its offset when it is committed and visible. A repeated one gets
// the offset of the first.
func TestAppend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 3)
		lead := r.LeaderOf(clustertest.TopicGroup(topic, 0))
		pid, err := lead.Cluster.ProducerID(r.Ctx())
		if err != nil {
			t.Fatal(err)
		}
		for i := range int64(3) {
			if a := r.Produce(lead, topic, 0, clustertest.Batch(pid, int32(i), "v")); a.Code != 0 || a.BaseOffset != i {
				t.Fatalf("batch %d: %+v", i, a)
			}
		}
		if a := r.Produce(lead, topic, 0, clustertest.Batch(pid, 1, "v")); a.Code != 0 || a.BaseOffset != 1 {
			t.Errorf("a repeat: %+v, want offset 1", a)
		}
		if a := r.Produce(lead, topic, 0, clustertest.Batch(pid, 9, "v")); a.Code != 45 || a.BaseOffset != -1 {
			t.Errorf("a gap: %+v, want code 45", a)
		}
		if a := r.Produce(lead, topic, 7, clustertest.Batch(-1, 0, "v")); a.Code != kerr.UnknownTopicOrPartition.Code {
			t.Errorf("no such partition: %+v", a)
		}
		if a := r.Produce(lead, topic, 0, make([]byte, 2<<20)); a.Code != kerr.MessageTooLarge.Code {
			t.Errorf("larger than an entry: %+v", a)
		}
		other := r.Members[lead.ID%3+1]
		r.Sees(other, "the topic", func(s *clientview.Published) bool { return s.View.Topics.Named("t") != nil })
		if a := r.Produce(other, topic, 0, clustertest.Batch(pid, 3, "v")); a.Code != kerr.NotLeaderForPartition.Code {
			t.Errorf("at another node: %+v", a)
		}
		if end, err := lead.Cluster.EndOffset(r.Ctx(), topic, 0, true); err != nil || end != 3 {
			t.Errorf("the end is %d, %v; want 3", end, err)
		}
		if _, err := other.Cluster.EndOffset(r.Ctx(), topic, 0, true); err == nil {
			t.Error("another node gives a verified end")
		}
	})
}

// A committed batch is not acknowledged before it is visible. At the deadline the client is told so, and there is only
// one response.
func TestAppendWaitsUntilVisible(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		lead := r.LeaderOf(clustertest.TopicGroup(topic, 0))
		lead.Applier.Mu.Lock()
		lead.Applier.Stalled = true
		lead.Applier.Mu.Unlock()
		var answers atomic.Int32
		got := make(chan proxy.AppendResult, 8)
		take := func(a proxy.AppendResult) { answers.Add(1); got <- a }
		lead.Cluster.Append(topic, 0, kafkawire.Part{Batch: clustertest.Batch(-1, 0, "late")}, time.Now().Add(300*time.Millisecond), take)
		lead.Cluster.Append(topic, 0, kafkawire.Part{Batch: clustertest.Batch(-1, 0, "never")}, time.Now().Add(200*time.Millisecond), take)
		for range 2 {
			if a := <-got; a.Code != kerr.RequestTimedOut.Code {
				t.Fatalf("not visible: %+v", a)
			}
		}
		lead.Cluster.Append(topic, 0, kafkawire.Part{Batch: clustertest.Batch(-1, 0, "waits")}, time.Now().Add(clustertest.Wait), take)
		end := func(want int64) {
			r.Holds(lead, clustertest.TopicGroup(topic, 0), "the batch is committed", func(s *fsm.Group) bool {
				p := s.Partitions[fsm.TP{Topic: topic.ID}]
				return p != nil && p.NextOffset == want
			})
		}
		end(3)
		select {
		case a := <-got:
			t.Fatalf("acknowledged before it is visible: %+v", a)
		default:
		}
		waiting := func() int { lead.Applier.Mu.Lock(); defer lead.Applier.Mu.Unlock(); return len(lead.Applier.Waiters) }
		for waiting() < 3 { // the callbacks come after the commit
			r.Submit(lead.Node, 0, fsm.KindAllocateProducers, fsm.AllocateProducers{Count: 1})
		}
		lead.Applier.Release(nil)
		if a := <-got; a.Code != 0 || a.BaseOffset != 2 {
			t.Errorf("visible: %+v", a)
		}
		lead.Applier.Mu.Lock()
		lead.Applier.Stalled = true
		lead.Applier.Mu.Unlock()
		lead.Cluster.Append(topic, 0, kafkawire.Part{Batch: clustertest.Batch(-1, 0, "closed")}, time.Now().Add(clustertest.Wait), take)
		for waiting() < 1 {
			r.Submit(lead.Node, 0, fsm.KindAllocateProducers, fsm.AllocateProducers{Count: 1})
		}
		lead.Applier.Release(apply.ErrClosed)
		if a := <-got; a.Code != kerr.RequestTimedOut.Code {
			t.Errorf("committed, and the node stops: %+v", a)
		}
		if n := answers.Load(); n != 4 {
			t.Errorf("%d answers to 4 batches", n)
		}
	})
}

// A leader without a majority acknowledges nothing, but responds to every batch once. The next leader has no batch
// twice.
func TestDeposedLeaderAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		group := clustertest.TopicGroup(topic, 0)
		old := r.LeaderOf(group)
		pid, err := old.Cluster.ProducerID(r.Ctx())
		if err != nil {
			t.Fatal(err)
		}
		if a := r.Produce(old, topic, 0, clustertest.Batch(pid, 0, "first")); a.Code != 0 {
			t.Fatalf("%+v", a)
		}
		// Only Raft is cut off; announcements and calls still work.
		old.Node.DisableRaft()
		const n = 50
		got := make(chan proxy.AppendResult, 2*n)
		for i := range n {
			old.Cluster.Append(topic, 0, kafkawire.Part{Batch: clustertest.Batch(pid, int32(i)+1, "lost?")}, time.Now().Add(clustertest.Wait), func(a proxy.AppendResult) { got <- a })
		}
		acked, denied := 0, 0
		for range n {
			select {
			case a := <-got:
				switch a.Code {
				case 0:
					acked++ // acknowledged before the cut
				case kerr.RequestTimedOut.Code:
				default:
					denied++
				}
			case <-time.After(2 * clustertest.Wait):
				t.Fatal("a batch was never answered")
			}
		}
		for _, m := range r.Members {
			r.Sees(m, "another leader", func(s *clientview.Published) bool {
				return m == old && s.Leaders[group] != old.ID || s.Leaders[group] > 0 && s.Leaders[group] != old.ID
			})
		}
		next := r.Members[old.ID%3+1]
		r.Sees(next, "the new leader", func(s *clientview.Published) bool { return s.Leaders[group] > 0 })
		published, _ := next.Cluster.Published()
		next = r.Members[published.Leaders[group]]
		r.Sees(next, "itself as the leader", func(s *clientview.Published) bool { return s.Leaders[group] == next.ID })
		end, err := next.Cluster.EndOffset(r.Ctx(), topic, 0, true)
		if err != nil || end < int64(1+acked) {
			t.Fatalf("%d batches were acknowledged, the new leader has %d, %v", 1+acked, end, err)
		}
		if end > int64(1+n-denied) {
			t.Fatalf("%d of %d batches were called not written, and the new leader has %d", denied, n, end-1)
		}
		// The client sends everything again.
		for i := range n {
			a := r.Produce(next, topic, 0, clustertest.Batch(pid, int32(i)+1, "lost?"))
			for a.Code == kerr.NotLeaderForPartition.Code || a.Code == kerr.RequestTimedOut.Code { // as clients do: the leader may have changed again
				var id int32
				r.Sees(next, "a leader", func(s *clientview.Published) bool { id = s.Leaders[group]; return id > 0 && id != old.ID })
				next = r.Members[id]
				a = r.Produce(next, topic, 0, clustertest.Batch(pid, int32(i)+1, "lost?"))
			}
			if a.Code != 0 || a.BaseOffset != int64(i)+1 {
				// Only the last five batches are recognised as duplicates.
				if int64(i)+1 >= end-5 || a.Code != 45 {
					t.Fatalf("batch %d sent again: %+v", i, a)
				}
			}
		}
		if end, err := next.Cluster.EndOffset(r.Ctx(), topic, 0, true); err != nil || end != 1+n {
			t.Errorf("the end is %d, %v; want %d", end, err, 1+n)
		}
		select {
		case a := <-got:
			t.Errorf("a batch was answered twice: %+v", a)
		default:
		}
	})
}

// Every producer id is unique, among all nodes and across restarts.
func TestProducerIDsAreUnique(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		var mu sync.Mutex
		seen := make(map[int64]string)
		take := func(m *clustertest.Member, n int) {
			for range n {
				id, err := m.Cluster.ProducerID(r.Ctx())
				if err != nil {
					t.Errorf("node %d: %v", m.ID, err)
					return
				}
				mu.Lock()
				if who := seen[id]; who != "" || id < fsm.ClientProducerBase {
					t.Errorf("node %d was given %d, as %q", m.ID, id, who)
				}
				seen[id] = fmt.Sprint("node ", m.ID)
				mu.Unlock()
			}
		}
		var wg sync.WaitGroup
		for _, m := range r.Members {
			for range 3 {
				wg.Go(func() { take(m, requests.ProducerBlock/2) }) // more than one block
			}
		}
		wg.Wait()
		r.Stop(2)
		r.Start(2)
		r.Sees(r.Members[2], "the catalog", func(s *clientview.Published) bool { return s.View.CatalogReady })
		take(r.Members[2], 10)
	})
}

// A caller of ProducerID does not wait longer than its context for another caller's block.
func TestProducerIDHonoursItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewRig(t, nil)
		m := r.Join(1, r.NewNode(1))
		m.Cluster.HoldProducerIDs()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
		defer cancel()
		_, err := m.Cluster.ProducerID(ctx)
		var ke *proxy.KafkaError
		if !errors.As(err, &ke) || ke.Code != kerr.RequestTimedOut.Code {
			t.Fatalf("got %v", err)
		}
	})
}

// If every broker refuses a batch, its producer gets the brokers' error, and one that does not
// make it send the batch again. Producers of later batches, which were truncated with it, must
// send theirs again.
func TestProducerIsToldOfTheTruncation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		lead := r.LeaderOf(clustertest.TopicGroup(topic, 0))
		for i, c := range []struct{ said, first int16 }{{87, 87}, {32, 32}, {-1, -1}, {kerr.CorruptMessage.Code, kerr.InvalidRecord.Code}, {0, kerr.NotLeaderForPartition.Code}} {
			lead.Applier.Mu.Lock()
			lead.Applier.Stalled = true
			lead.Applier.Mu.Unlock()
			at := int64(2 * i)
			first, later := make(chan proxy.AppendResult, 1), make(chan proxy.AppendResult, 1)
			lead.Cluster.Append(topic, 0, kafkawire.Part{Batch: clustertest.Batch(-1, 0, "refused")}, time.Now().Add(clustertest.Wait), func(a proxy.AppendResult) { first <- a })
			lead.Cluster.Append(topic, 0, kafkawire.Part{Batch: clustertest.Batch(-1, 0, "behind it")}, time.Now().Add(clustertest.Wait), func(a proxy.AppendResult) { later <- a })
			for waiting := 0; waiting < 2; { // the callbacks come after the commit
				r.Submit(lead.Node, 0, fsm.KindAllocateProducers, fsm.AllocateProducers{Count: 1})
				lead.Applier.Mu.Lock()
				waiting = len(lead.Applier.Waiters)
				lead.Applier.Mu.Unlock()
			}
			lead.Applier.Release(&apply.TruncationError{Offset: at, Code: c.said, Message: "why"})
			if a := <-first; a.Code != c.first {
				t.Errorf("brokers said %d, the producer is told %+v, want code %d", c.said, a, c.first)
			}
			if a := <-later; a.Code != kerr.NotLeaderForPartition.Code {
				t.Errorf("brokers said %d, whoever follows is told %+v", c.said, a)
			}
		}
	})
}
