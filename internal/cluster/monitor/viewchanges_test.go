package monitor

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"lockstep/fsm"
)

func noEarlierSettings(*fsm.CatalogTopic) func(int32) (map[string]string, bool) { return nil }

func inputsOfTopics(n uint64) topicInputs {
	nodes := []int32{1, 2, 3}
	in := topicInputs{leaders: []int32{1, 2}, terms: []uint64{2, 2}, replicas: nodes, isr: nodes, members: nodes}
	in.catalog = make(map[uint64]*fsm.CatalogTopic)
	for id := uint64(1); id <= n; id++ {
		in.catalog[id] = &fsm.CatalogTopic{ID: id, Name: fmt.Sprint("t", id), State: fsm.TopicLive, Groups: []uint32{0, 1}, Opened: 2}
	}
	return in
}

func somePartitions(r *rand.Rand, topics uint64) (some []fsm.TP) {
	for range r.IntN(2 * int(topics)) {
		some = append(some, fsm.TP{Topic: 1 + r.Uint64N(topics), Partition: r.Int32N(2)})
	}
	slices.SortFunc(some, fsm.TP.Compare)
	return slices.Compact(some)
}

func TestViewFromAnEarlierOneEqualsANewOne(t *testing.T) {
	const topics = 6
	r := rand.New(rand.NewPCG(49, 0))
	changes := []func(*topicInputs){
		func(in *topicInputs) { in.notReady = somePartitions(r, topics) },
		func(in *topicInputs) { in.held = somePartitions(r, topics) },
		func(in *topicInputs) {
			in.creating = []partitionSet{newPartitionSet(somePartitions(r, topics)), newPartitionSet(somePartitions(r, topics))}[:r.IntN(3)]
		},
		func(in *topicInputs) { in.leaders = []int32{1 + r.Int32N(3), 1 + r.Int32N(3)} },
		func(in *topicInputs) { in.full = []bool{r.IntN(2) == 0, false} },
		func(in *topicInputs) { in.incompleteReplicas = []incompleteReplica{{node: 1 + r.Int32N(3)}} },
		func(in *topicInputs) {
			in.seed++
			in.version++
		},
		func(in *topicInputs) {
			edited := *in.catalog[1+r.Uint64N(topics)]
			edited.Opened = r.Int32N(3)
			in.catalog = maps.Clone(in.catalog)
			in.catalog[edited.ID] = &edited
			in.version++
		},
	}

	in := inputsOfTopics(topics)
	view := in.build(nil, noEarlierSettings)
	for step := range 3000 {
		changes[r.IntN(len(changes))](&in)
		if !in.same(&view.inputs) {
			view = in.build(view, noEarlierSettings)
		}
		fresh := in.build(nil, noEarlierSettings)
		if !reflect.DeepEqual(maps.Collect(view.topics.All()), maps.Collect(fresh.topics.All())) || view.leaderless != fresh.leaderless {
			t.Fatalf("step %d: the views differ, for the inputs %+v", step, in)
		}
	}
}

func TestOnePartitionRebuildsOnlyItsTopic(t *testing.T) {
	in := inputsOfTopics(100)
	before := in.build(nil, noEarlierSettings)
	in.notReady = []fsm.TP{{Topic: 7}}

	for name, topic := range in.build(before, noEarlierSettings).topics.All() {
		if rebuilt := topic != before.topics.Named(name); rebuilt != (name == "t7") {
			t.Errorf("topic %s was built again: %t", name, rebuilt)
		}
	}
}
