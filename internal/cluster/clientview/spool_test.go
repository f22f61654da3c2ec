package clientview

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/proxy"
)

func TestFullSpoolHoldsOnlyItsPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		full          []int32
		away, learner int32
		floor         *announce.FloorReport
		held          bool
	}{
		"one of three":      {full: []int32{2}},
		"two of three":      {full: []int32{2, 3}, held: true},
		"the third is away": {full: []int32{2}, away: 3, held: true},
		"a learner":         {full: []int32{2}, learner: 2},
		"with a witness":    {full: []int32{2}, floor: &announce.FloorReport{Checkpoints: map[int32]uint64{1: 1, 2: 1}}, held: true},
		"excused":           {full: []int32{2}, floor: &announce.FloorReport{Checkpoints: map[int32]uint64{1: 1}}},
	} {
		announced, servers := make(map[int32]*announce.Announcement), make(map[int32]bool)
		for id := int32(1); id <= 3; id++ {
			servers[id] = id != c.learner
			announced[id] = &announce.Announcement{Node: id, Groups: []announce.GroupReport{{Leading: id == 1, Servers: servers, Log: announce.GroupLogReport{Floor: c.floor}}}}
		}
		for _, id := range c.full {
			announced[id].Groups[0].Log.Spool = &apply.SpoolStatus{Full: []fsm.TP{{Topic: 1}}}
		}
		delete(announced, c.away)

		inputs := topicInputs{held: heldForSpools(announced)}
		got := inputs.buildTopic(&fsm.CatalogTopic{ID: 1, Opened: 2, Groups: []uint32{0, 0}}).Partitions
		if got[0].AwaitsCopy != c.held || got[1].AwaitsCopy {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestCopyOfManyPartitionsLeavesOtherTopicsInSync(t *testing.T) {
	states := make(map[fsm.TP]replicastate.State)
	for n := range int32(2 * announce.MaxReasons) {
		states[fsm.TP{Topic: 1, Partition: n}] = replicastate.Copying
	}
	rep := announce.GroupReport{Table: replicastate.TableOf(replicastate.Ready, states)}

	inputs := topicInputs{witness: true, replicas: []int32{1, 2}}
	inputs.noteOutOfSync(map[int32]*announce.Announcement{2: {Groups: []announce.GroupReport{rep}}})
	for topic, want := range map[uint64][]int32{1: {1}, 2: {1, 2}} {
		if got := inputs.receivingNodes(inputs.replicas, 0, fsm.TP{Topic: topic, Partition: announce.MaxReasons + 1}, 1); !slices.Equal(got, want) {
			t.Errorf("topic %d is in sync on %v, want %v", topic, got, want)
		}
	}
}

func TestCopyIsAwaitedBelowMinInSync(t *testing.T) {
	v := &Published{View: &proxy.View{Self: 2}, topics: new(publishedTopics)}
	v.topics.put(&proxy.Topic{Name: "t", Partitions: []proxy.Partition{{Replicas: []int32{1, 2}, ISR: []int32{1}}}})
	if neededInSync(v, "1") || !neededInSync(v, "2") {
		t.Error("only min.insync.replicas=2 needs the second replica")
	}
}
