package sharepartition_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/groups/sharepartition"
	"lockstep/internal/requests"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// world is three nodes with real Raft, and share group g in partition 1 of one topic. Node 2 leads that, and
// node 1 coordinates. The test plays the brokers.
type world struct {
	*clustertest.Rig
	topic   *proxy.Topic
	changes watch.Index

	mu        sync.Mutex // guards what follows
	batches   []kafkawire.Batch
	end       int64
	aborted   []int64
	compacted bool
	waiters   []func()
	reading   func() // is called in each read
	dead      deadLetterTopic
}

func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{reading: func() {}}
		w.Rig = clustertest.Linked(t, func(c *clustertest.Config) {
			c.Offsets.SharePartitions = sharepartition.Config{Broker: w, Applier: w, DeadLetters: deadLetterCluster{w}, ReadAheadBytes: 64 << 10}
		})
		w.LevelIs(w.Members[1], fsm.FeatureLevel)
		w.topic = w.Create(w.Members[2], "jobs", 2)
		w.reset(0)
		test(w)
	})
}

func (w *world) edit(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) WhenVisible(tp fsm.TP, end int64, fn func(error)) {
	w.edit(func() {
		if w.end >= end && tp.Partition == 1 { // the other stays empty
			fn(nil)
		} else {
			w.waiters = append(w.waiters, func() { w.WhenVisible(tp, end, fn) })
		}
	})
}

func (w *world) Served(fsm.TP) (end int64, ok bool) { w.edit(func() { end = w.end }); return end, true }
func (w *world) Compacted(uint64) (is bool)         { w.edit(func() { is = w.compacted }); return is }
func (w *world) Changes() *watch.Index              { return &w.changes }
func (w *world) Transactions(fsm.TP) (bool, int64)  { return true, 0 }

func (w *world) Range(_ context.Context, _ string, _ int32, from, to int64, maxBytes int32) (raw []byte, start int64, err error) {
	w.edit(func() {
		w.reading()
		for _, b := range w.batches {
			if b.Offsets().End > from && b.BaseOffset() < to && len(raw) < int(maxBytes) {
				raw = append(raw, b...)
			}
		}
	})
	return raw, 0, nil
}

func (w *world) RangeWithTxnStatus(ctx context.Context, topic string, p int32, from, to int64, maxBytes int32) (raw []byte, start int64, f broker.TxnStatuses, err error) {
	raw, start, err = w.Range(ctx, topic, p, from, to, maxBytes)
	w.edit(func() { f = broker.TxnStatuses{Decided: true, Aborted: w.aborted} })
	return raw, start, f, err
}

// produce commits a batch of n records of 100 bytes. The brokers store what the changes make of it.
func (w *world) produce(n int, changes ...func(kafkawire.Batch) []byte) {
	w.T.Helper()
	record := kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: append([]byte{1, 200, 1}, make([]byte, 101)...)}
	b, _ := kafkawire.AppendBatch(nil, 0, slices.Repeat([]kafkawire.Record{record}, n), -1, -1, -1)
	r := w.Produce(w.LeaderOf(1), w.topic, 1, slices.Clone(b))
	if r.Code != 0 {
		w.T.Fatalf("produce: %+v", r)
	}
	for _, change := range changes {
		b = change(b)
	}
	var waiters []func()
	w.edit(func() {
		if w.end, waiters, w.waiters = r.BaseOffset+int64(n), w.waiters, nil; b != nil {
			binary.BigEndian.PutUint64(b, uint64(r.BaseOffset))
			w.batches = append(w.batches, b)
		}
	})
	for _, again := range waiters {
		again()
	}
}

func (w *world) alter(starts map[proxy.TopicPartition]int64, deleted ...uint64) {
	w.T.Helper()
	_, c := w.Coordinator()
	if p := requests.ForClients(c).AlterShareOffsets("g", starts, deleted); p != nil {
		w.T.Fatal(p)
	}
}

func (w *world) reset(offset int64) { w.alter(map[proxy.TopicPartition]int64{w.topic.At(1): offset}) }

func (w *world) set(name, value string) {
	w.T.Helper()
	if err := w.Members[1].Cluster.AlterGroupConfig(w.Ctx(), "g", map[string]string{name: value}, nil); err != nil {
		w.T.Fatal(err)
	}
}

func (w *world) stands(start, lag int64) {
	w.T.Helper()
	w.pass(time.Second) // for what the leader settles by itself
	if all, err := w.Members[1].Cluster.SharePartitions.SharePositions(w.Ctx(), "g"); err != nil || all[1].Start != start || all[1].Lag != lag {
		w.T.Fatalf("%+v, %v; want start %d and lag %d", all, err, start, lag)
	}
}

func (w *world) pass(d time.Duration) { <-time.After(d) }

// counted compares a metric's sum over all nodes and labels.
func (w *world) counted(name string, want float64) {
	w.T.Helper()
	sum := 0.0
	for _, m := range w.Members {
		r := prometheus.NewPedanticRegistry()
		r.MustRegister(m.Cluster.SharePartitions)
		families, err := r.Gather()
		if err != nil {
			w.T.Fatal(err)
		}
		for _, f := range families {
			for _, one := range f.Metric {
				if f.GetName() == name {
					sum += one.GetCounter().GetValue() + one.GetGauge().GetValue()
				}
			}
		}
	}
	if sum != want {
		w.T.Errorf("%s is %v, want %v", name, sum, want)
	}
}

type member struct {
	proxy.ShareSession
	w        *world
	maxBytes int
	oneNode  bool
}

func (w *world) member() *member {
	return &member{w.LeaderOf(1).Cluster.SharePartitions.OpenShareSession("g", "m"), w, 1 << 20, true}
}

// fetch returns ranges such as 0-9#1, with their delivery counts, or an error code.
func (m *member) fetch(most int64) string {
	var all []string
	for _, d := range m.Fetch(m.w.Ctx(), proxy.ShareFetch{Partitions: []proxy.TopicPartition{m.w.topic.At(1)}, MaxRecords: most, MaxBytes: m.maxBytes, MaxWait: time.Second, OneNode: m.oneNode}) {
		if d.Code != 0 {
			return fmt.Sprint("code ", d.Code)
		}
		n := int64(0)
		for _, a := range d.Acquired {
			all, n = append(all, fmt.Sprintf("%d-%d#%d", a.First, a.End-1, a.Count)), n+a.End-a.First
		}
		for _, s := range d.Batches {
			n -= int64(kafkawire.Batch(kafkawire.AppendSelected(nil, s.Batch, s.Wanted)).Count())
		}
		if n != 0 {
			m.w.T.Errorf("%v lack %d records", all, n)
		}
	}
	return strings.Join(all, " ")
}

func (m *member) gets(most int64, want string) {
	m.w.T.Helper()
	if got := m.fetch(most); got != want {
		m.w.T.Fatalf("got %q, want %q", got, want)
	}
}

func ack(kind proxy.AckType, first, last int64) proxy.Acknowledgement {
	return proxy.Acknowledgement{First: first, End: last + 1, Type: kind}
}

func (m *member) acks(want int16, acks ...proxy.Acknowledgement) {
	m.w.T.Helper()
	if code := <-m.Acknowledge(m.w.topic.At(1), acks); code != want {
		m.w.T.Fatalf("%v: code %d, want %d", acks, code, want)
	}
}
