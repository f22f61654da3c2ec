package clientview

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/replicastate"
)

func noEarlierSettings(*fsm.CatalogTopic) func(int32) (map[string]string, bool) { return nil }

// builder builds views as the Publisher does, from a catalog and inputs that a test changes.
type builder struct {
	catalog *fsm.Catalog
	reader  catalogReader
	inputs  topicInputs
	last    *publishedTopics
}

func newBuilder(topics uint64) *builder {
	nodes := []int32{1, 2, 3}
	b := &builder{catalog: fsm.NewGroup(fsm.CatalogGroup).Catalog,
		inputs: topicInputs{leaders: []int32{1, 2}, terms: []uint64{2, 2}, replicas: nodes, isr: nodes, members: nodes}}
	for id := uint64(1); id <= topics; id++ {
		b.put(id, fmt.Sprint("t", id), 2)
	}
	return b
}

func (b *builder) put(id uint64, name string, opened int32) {
	b.catalog.PutTopic(&fsm.CatalogTopic{ID: id, Name: name, State: fsm.TopicLive, Groups: []uint32{0, 1}, Opened: opened})
	b.catalog.Version++
}

func (b *builder) build() *publishedTopics {
	in := b.inputs
	var changed changedTopics
	in.catalogInputs, changed = b.reader.read(b.catalog)
	b.last = in.build(b.last, changed, noEarlierSettings)
	return b.last
}

func TestViewFromAnEarlierOneEqualsANewOne(t *testing.T) {
	const topics = 6
	r := rand.New(rand.NewPCG(49, 0))
	b := newBuilder(topics)
	in := &b.inputs
	anyTopic := func() *fsm.CatalogTopic { return b.catalog.TopicByName(fmt.Sprint("t", 1+r.IntN(topics))) }
	some := func() replicastate.Set {
		var partitions []fsm.TP
		for range r.IntN(2 * topics) {
			partitions = append(partitions, fsm.TP{Topic: anyTopic().ID, Partition: r.Int32N(2)})
		}
		return replicastate.SetOf(partitions...)
	}
	anyReplica := func() replicaOf { return replicaOf{1 + r.Int32N(3), r.Uint32N(2)} }

	changes := []func(){
		func() { in.unserved = []replicastate.Set{some(), some()} },
		func() { in.creating = []replicastate.Set{some(), some()}[:r.IntN(3)] },
		func() { in.held = some() },
		func() { in.outOfSync = map[replicaOf]replicastate.Set{anyReplica(): some()} },
		func() { in.allOutOfSync = map[replicaOf]bool{anyReplica(): true} },
		func() { in.allOutOfSync = nil },
		func() { in.leaders = []int32{1 + r.Int32N(3), 1 + r.Int32N(3)} },
		func() { in.full = []bool{r.IntN(2) == 0, false} },
		func() { b.catalog.TopicSeed++ },
		func() {
			old := anyTopic()
			b.put(old.ID, old.Name, r.Int32N(3))
		},
		func() { // the new topic's id is sometimes the lower one
			old := anyTopic()
			b.catalog.RemoveTopic(old.ID)
			b.put(r.Uint64(), old.Name, r.Int32N(3))
		},
	}

	for step := range 3000 {
		for range 1 + r.IntN(2) {
			changes[r.IntN(len(changes))]()
		}
		view, fresh := b.build(), (&builder{catalog: b.catalog, inputs: *in}).build()
		sameTopics := reflect.DeepEqual(maps.Collect(view.topics.All()), maps.Collect(fresh.topics.All()))
		sameDegraded := reflect.DeepEqual(maps.Collect(view.degraded.All()), maps.Collect(fresh.degraded.All()))
		if !sameTopics || !sameDegraded || view.leaderless != fresh.leaderless {
			t.Fatalf("step %d: the views differ, for the inputs %+v", step, in)
		}
	}
}

func TestOneChangeCostsTheSameAtAnySize(t *testing.T) {
	allocations := func(topics uint64) float64 {
		b := newBuilder(topics)
		b.build()
		return testing.AllocsPerRun(20, func() {
			b.put(1, "t1", 2)
			b.inputs.unserved = []replicastate.Set{{b.catalog.Version % 20: {0}}}
			b.build()
		})
	}
	if few, many := allocations(50), allocations(5000); many > 2*few {
		t.Errorf("a change takes %.0f allocations among 50 topics, and %.0f among 5,000", few, many)
	}
}

func TestGrowingTopics(t *testing.T) {
	b := newBuilder(0)
	b.put(1, "new", 0)
	b.put(2, "open", 2)
	b.put(3, "larger", 1)
	b.catalog.PutTopic(&fsm.CatalogTopic{ID: 4, Name: "deleted", Groups: []uint32{0, 1}, State: fsm.TopicDeleting})
	b.build()
	if got := b.reader.growing; !slices.Equal(got, []string{"larger", "new"}) {
		t.Errorf("%q", got)
	}
}
