package fsm

import (
	"math"
	"math/rand"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

var evictAll = Control(KindEvictProducers, EvictProducers{UsedBeforeMs: math.MaxInt64})

func (m *machine) passMinutes(n int) {
	for range n {
		m.entry(MaxElapsedMs)
	}
}

func TestBurstEvictsNoProducerThatMayRetry(t *testing.T) {
	m := newMachine(t, 1)
	m.applyOne(evictAll)
	m.Group = m.OnlyPartition(testTP) // a lane that catches up must give the same verdicts
	m.applyOne(Control(KindOpen, Open{Topic: testTP.Topic, Name: "t", Total: 4, Partitions: []int32{testTP.Partition}}))
	for i := range int64(MaxProducers + 1) {
		m.send(batchSpec{pid: 1 + i})
	}
	m.Group = reload(t, m.Group)
	m.send(batchSpec{pid: 20_000})
	if r := m.send(batchSpec{pid: 1}); r.Verdict != Duplicate {
		t.Fatalf("the first producer's retry: %+v", r)
	}

	m.passMinutes(16)
	m.send(batchSpec{pid: 20_001})
	if m.Partitions[testTP].KnowsProducer(2) {
		t.Error("a full partition keeps its longest idle producer")
	}
	if r := m.send(batchSpec{pid: 20_002, seq: 1}); r.Code != kerr.OutOfOrderSequenceNumber.Code {
		t.Errorf("after an eviction, a new producer's second batch overtakes its first: %+v", r)
	}
}

func TestEvictionSparesRetriesAndTransactions(t *testing.T) {
	const inTransaction, idle, retrying = 1, 2, 3
	m := openMachine(t)
	m.applyOne(evictAll)
	for _, id := range []int64{inTransaction, idle, retrying} {
		m.send(batchSpec{pid: id})
	}
	p := m.Partitions[testTP]
	p.transactions.open = []*partitionTransaction{{client: inTransaction}}

	m.passMinutes(10)
	m.send(batchSpec{pid: retrying})
	m.passMinutes(10)
	m.applyOne(evictAll)

	if !p.KnowsProducer(inTransaction) || p.KnowsProducer(idle) || !p.KnowsProducer(retrying) {
		t.Errorf("left: %+v", p.Producers())
	}
	if r := m.send(batchSpec{pid: idle, seq: 1}); r.Verdict != Appended {
		t.Errorf("the evicted producer's next batch: %+v", r)
	}
}

func TestCutoffEvictsTheLongestIdle(t *testing.T) {
	m := openMachine(t)
	for id := range int64(30) {
		m.send(batchSpec{pid: 1 + id})
		m.passMinutes(1)
	}

	for _, step := range []struct{ evict, left int }{{4, 26}, {100, 15}} {
		var idle IdleProducers
		idle.Add(m.Group)
		m.applyOne(Control(KindEvictProducers, EvictProducers{UsedBeforeMs: m.ClockMs - idle.Cutoff(step.evict)}))
		if got := m.Partitions[testTP].producers.len(); got != step.left {
			t.Errorf("%+v: %d are left", step, got)
		}
	}
}

func TestFirstSequencesAreCheckedAgain(t *testing.T) {
	m := newMachine(t, 1)
	m.applyOne(Control(KindOpen, Open{CatalogIndex: 5, Topic: testTP.Topic, Name: "t", Total: 4, Partitions: []int32{testTP.Partition}, Recreated: true}))
	m.applyOne(Control(KindEvictProducers, EvictProducers{NextProducer: 50, CatalogIndex: 4}))
	if !m.AdmitsAnySequence() {
		t.Fatal("an id from before the topic was opened counts")
	}

	m.applyOne(Control(KindEvictProducers, EvictProducers{NextProducer: 100, CatalogIndex: 5}))
	earlier, later := m.send(batchSpec{pid: 99, seq: 7}), m.send(batchSpec{pid: 100, seq: 7})
	if earlier.Verdict != Appended || later.Verdict != Rejected {
		t.Errorf("an earlier producer: %+v; a new one: %+v", earlier, later)
	}
}

func TestProducerTableKeepsTheOrderOfUse(t *testing.T) {
	var table producerTable
	var want []int64 // oldest first
	rnd := rand.New(rand.NewSource(1))
	for step := range 5000 {
		id := rnd.Int63n(8)
		want = slices.DeleteFunc(want, func(other int64) bool { return other == id })
		switch {
		case table.get(id) == nil:
			table.addOldest(producer{id: id})
			want = slices.Insert(want, 0, id)
		case rnd.Intn(3) == 0:
			table.use(table.byID[id], 0)
			want = append(want, id)
		default:
			table.remove(id)
			table.shrink()
		}

		forward, back := slices.Collect(table.oldestFirst()), slices.Collect(table.newestFirst())
		slices.Reverse(back)
		same := slices.EqualFunc(forward, want, func(pr *producer, id int64) bool { return pr.id == id && table.get(id) == pr })
		if !same || !slices.Equal(forward, back) {
			t.Fatalf("step %d: %+v, want %v", step, table, want)
		}
	}
}
