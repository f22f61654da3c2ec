package retention

import (
	"fmt"
	"testing"

	"lockstep/fsm"
)

// twoGroups are Raft groups that each have one partition of every topic, with ten records.
type twoGroups [2]*fsm.Group

func newTwoGroups(t *testing.T, topics uint64) *twoGroups {
	gs := &twoGroups{fsm.NewGroup(1), fsm.NewGroup(2)}
	adopted := &fsm.Adopted{Partitions: []fsm.AdoptedPartition{{End: 10}, {End: 10}}}
	for id := uint64(1); id <= topics; id++ {
		for n := range int32(2) {
			gs.apply(t, n, fsm.KindOpenAdopted, fsm.Open{Topic: id, Name: fmt.Sprint("t", id), Total: 2, Partitions: []int32{n}, Adopted: adopted})
		}
	}
	return gs
}

func (gs *twoGroups) apply(t *testing.T, n int32, kind fsm.Kind, body any) {
	t.Helper()
	if _, err := gs[n].Apply(gs[n].Index+1, fsm.EncodeEntry(0, []fsm.Command{fsm.Control(kind, body)})); err != nil {
		t.Fatal(err)
	}
}

func (gs *twoGroups) read(f func(*fsm.Group)) {
	for _, g := range gs {
		f(g)
	}
}

func TestATopicIsEmptyWhenAllItsPartitionsAre(t *testing.T) {
	gs := newTwoGroups(t, 2)
	empty := newEmptyTopics()
	expect := func(want string) {
		t.Helper()
		empty.update(gs.read)
		if got := fmt.Sprint(empty.ends); got != want {
			t.Errorf("the empty topics are %s, want %s", got, want)
		}
	}

	expect("map[]")
	gs.apply(t, 0, fsm.KindLogStart, fsm.LogStart{TP: fsm.TP{Topic: 1}, Offset: 10})
	expect("map[]")
	gs.apply(t, 1, fsm.KindLogStart, fsm.LogStart{TP: fsm.TP{Topic: 1, Partition: 1}, Offset: 10})
	expect("map[1:20]")
	expect("map[1:20]")

	gs[1] = newTwoGroups(t, 2)[1]
	expect("map[]")
}

func TestIdleTopicsAreNotExamined(t *testing.T) {
	allocs := func(topics uint64) float64 {
		gs := newTwoGroups(t, topics)
		empty := newEmptyTopics()
		return testing.AllocsPerRun(5, func() { empty.update(gs.read) })
	}
	if small, large := allocs(5), allocs(200); large > small {
		t.Errorf("%v allocations with 5 topics, and %v with 200", small, large)
	}
}
