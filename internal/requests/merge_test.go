package requests_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/replica/apply"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// merging is a partition whose leader's broker the test plays, batch by batch.
type merging struct {
	*clustertest.Rig
	t     *testing.T
	topic *proxy.Topic
	lead  *clustertest.Member
}

func newMerging(t *testing.T, r *clustertest.Rig, name string) *merging {
	m := &merging{Rig: r, t: t, topic: r.Create(r.Members[1], name, 1)}
	m.lead = r.LeaderOf(clustertest.TopicGroup(m.topic, 0))
	r.Sees(m.lead, "the topic", func(s *clientview.Published) bool { return s.View.Topics.Named(name) != nil })
	m.lead.Applier.Edit(func() { m.lead.Applier.Stalled = true })
	return m
}

// send appends the first batch of a producer.
func (m *merging) send(producer int, within time.Duration) <-chan proxy.AppendResult {
	return m.sendBatch(clustertest.Batch(fsm.ClientProducerBase+int64(producer), 0, "v"), within)
}

func (m *merging) sendBatch(batch []byte, within time.Duration) <-chan proxy.AppendResult {
	part, rejection := kafkawire.CheckPart(batch, &kafkawire.Limits{MaxMergedBytes: 1 << 20})
	if rejection != nil {
		m.t.Fatal(rejection)
	}
	got := make(chan proxy.AppendResult, 2)
	m.lead.Cluster.Append(m.topic, 0, part, time.Now().Add(within), func(a proxy.AppendResult) { got <- a })
	return got
}

// waiters returns the next n that wait for the broker.
func (m *merging) waiters(n int) (got []func(error)) {
	m.t.Helper()
	for until := time.Now().Add(clustertest.Wait); len(got) < n; {
		if time.Now().After(until) {
			m.t.Fatalf("%d wait for the broker, want %d", len(got), n)
		}
		m.Submit(m.lead.Node, 0, fsm.KindAllocateProducers, fsm.AllocateProducers{Count: 1})
		m.lead.Applier.Edit(func() { got, m.lead.Applier.Waiters = append(got, m.lead.Applier.Waiters...), nil })
	}
	if len(got) > n {
		m.t.Fatalf("%d wait for the broker, want %d", len(got), n)
	}
	return got
}

// partition returns the partition, and its group's applied index.
func (m *merging) partition() (p fsm.Partition, index uint64) {
	m.lead.Node.Group(clustertest.TopicGroup(m.topic, 0)).Read(func(g *fsm.Group) { p, index = *g.Partitions[fsm.TP{Topic: m.topic.ID}], g.Index })
	return p, index
}

// Each part of a merged batch has its own offset and its own deadline.
func TestPartsOfAMergedBatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.LevelIs(r.Members[1], fsm.FeatureLevel)
		m := newMerging(t, r, "t")
		first := m.send(0, time.Hour)
		stored := m.waiters(1)[0]
		one, hasty, repeat, two := m.send(1, time.Hour), m.send(9, time.Millisecond), m.send(0, time.Hour), m.send(2, time.Hour)
		if a := <-hasty; a.Code != kerr.RequestTimedOut.Code {
			t.Errorf("after its deadline: %+v", a)
		}
		stored(nil)
		for _, stored := range m.waiters(2) { // the duplicate, and the merged batch
			stored(nil)
		}
		for i, c := range []struct {
			got  <-chan proxy.AppendResult
			want int64
		}{{first, 0}, {one, 1}, {repeat, 0}, {two, 2}} {
			if a := <-c.got; a.Code != 0 || a.BaseOffset != c.want {
				t.Errorf("batch %d: %+v, want offset %d", i, a, c.want)
			}
		}
		if p, _ := m.partition(); p.LastBatch.Count != 2 {
			t.Errorf("the last batch is %+v", p.LastBatch)
		}
	})
}

// If brokers refuse a merged batch, nobody is blamed, also not by a duplicate of its first part. The
// parts then come alone, and only the guilty one is refused.
func TestNeighboursOfARefusedPart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.LevelIs(r.Members[1], fsm.FeatureLevel)
		for seed := range uint64(3) {
			rng := rand.New(rand.NewPCG(seed, 14))
			m, n := newMerging(t, r, string(rune('a'+seed))), 2+rng.IntN(4)
			m.send(99, time.Hour)
			stored := m.waiters(1)[0]
			refuse := func(before fsm.Partition, waiters []func(error)) {
				p, index := m.partition()
				r.Submit(m.lead.Node, clustertest.TopicGroup(m.topic, 0), fsm.KindTruncate,
					fsm.Truncate{TP: p.TP, Index: index, Offset: before.NextOffset, Hash: before.Hash, Sequence: before.Sequence})
				for _, tell := range waiters {
					tell(&apply.TruncationError{Offset: before.NextOffset, Code: kerr.InvalidRecord.Code})
				}
			}
			before, _ := m.partition()
			var answers []<-chan proxy.AppendResult
			for producer := range n + 1 {
				answers = append(answers, m.send(producer%n, time.Hour))
			}
			stored(nil)
			refuse(before, m.waiters(2))
			for i, got := range answers {
				if a := <-got; a.Code != kerr.NotLeaderForPartition.Code {
					t.Fatalf("seed %d: part %d of %d is told %+v", seed, i, n, a)
				}
			}
			guilty := rng.IntN(n)
			for _, producer := range rng.Perm(n) { // the broker holds back the innocent, so they could merge
				before, _ = m.partition()
				answers[producer] = m.send(producer, time.Hour)
				if waiters := m.waiters(1); producer == guilty {
					refuse(before, waiters)
				} else {
					defer waiters[0](nil)
				}
			}
			if a := <-answers[guilty]; a.Code != kerr.InvalidRecord.Code {
				t.Errorf("seed %d: the guilty producer is told %+v", seed, a)
			}
			if p, _ := m.partition(); p.NextOffset != int64(n) {
				t.Errorf("seed %d: %d records, want %d", seed, p.NextOffset, n)
			}
		}
	})
}

func TestBareSnappyMerges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMerging(t, clustertest.Running(t, nil), "t")
		m.send(0, time.Hour)
		stored := m.waiters(1)[0]
		for range 2 {
			bare, err := kafkawire.AppendBatch(nil, 2, []kafkawire.Record{{TimestampMs: 1000, Payload: []byte{1, 1, 0}, Sized: true}}, -1, -1, -1)
			if err != nil {
				t.Fatal(err)
			}
			m.sendBatch(bare, time.Hour)
		}
		stored(nil)
		m.waiters(1)
		if p, _ := m.partition(); p.NextOffset != 3 || p.LastBatch.Count != 2 {
			t.Errorf("%d records, the last batch is %+v", p.NextOffset, p.LastBatch)
		}
	})
}
