package monitor

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
	"lockstep/proxy"
)

func TestFullSpoolHoldsOnlyItsPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		full          []int32
		away, learner int32
		floor         *FloorReport
		held          bool
	}{
		"one of three":      {full: []int32{2}},
		"two of three":      {full: []int32{2, 3}, held: true},
		"the third is away": {full: []int32{2}, away: 3, held: true},
		"a learner":         {full: []int32{2}, learner: 2},
		"with a witness":    {full: []int32{2}, floor: &FloorReport{Checkpoints: map[int32]uint64{1: 1, 2: 1}}, held: true},
		"excused":           {full: []int32{2}, floor: &FloorReport{Checkpoints: map[int32]uint64{1: 1}}},
	} {
		announced, servers := make(map[int32]*Announcement), make(map[int32]bool)
		for id := int32(1); id <= 3; id++ {
			servers[id] = id != c.learner
			announced[id] = &Announcement{Node: id, Groups: []GroupReport{{Leading: id == 1, Servers: servers, Log: GroupLogReport{Floor: c.floor}}}}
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
	var offline []apply.PartitionStatus
	var missing []fsm.TP
	for n := range int32(2 * maxOffline) {
		offline = append(offline, apply.PartitionStatus{TopicID: 1, Partition: n, State: string(apply.StateCopying)})
		missing = append(missing, fsm.TP{Topic: 1, Partition: n})
	}
	rep := GroupReport{Missing: missingReport(missing)}
	rep.addOffline(offline, BrokerReport{Up: true})

	inputs := topicInputs{witness: true, replicas: []int32{1, 2}}
	inputs.noteIncompleteReplicas(map[int32]*Announcement{2: {Groups: []GroupReport{rep}}})
	for topic, want := range map[uint64][]int32{1: {1}, 2: {1, 2}} {
		if got := inputs.receivingNodes(inputs.replicas, 0, fsm.TP{Topic: topic, Partition: maxOffline + 1}, 1); !slices.Equal(got, want) {
			t.Errorf("topic %d is in sync on %v, want %v", topic, got, want)
		}
	}
}

func TestCopyIsAwaitedBelowMinInSync(t *testing.T) {
	v := &proxy.View{Self: 2, Topics: proxy.TopicsOf(&proxy.Topic{Name: "t", Partitions: []proxy.Partition{{Replicas: []int32{1, 2}, ISR: []int32{1}}}})}
	if neededInSync(v, "1") || !neededInSync(v, "2") {
		t.Error("only min.insync.replicas=2 needs the second replica")
	}
}
