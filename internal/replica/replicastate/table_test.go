package replicastate

import (
	"encoding/json"
	"slices"
	"testing"

	"lockstep/fsm"
)

func TestWhatEachStateGrants(t *testing.T) {
	// The letters are served, complete, damaged, in sync beside three brokers, and in sync beside two.
	grants := map[State]string{
		Unknown: "---32", Ready: "sc-32", Behind: "s--32", New: "-c-32", Opening: "---32", Connecting: "---32",
		StuckOpening: "--d32", StuckConnecting: "--d32", Copying: "--d3-", Refused: "---32",
		Quarantined: "--d--", Rebuilding: "--d--", Suspended: "--d--", Closed: "---32",
	}
	for s := range State(len(names)) {
		got := []byte("-----")
		for i, is := range []bool{s.IsServed(), s.IsComplete(), s.IsDamaged(), s.IsInSync(true), s.IsInSync(false)} {
			if is {
				got[i] = "scd32"[i]
			}
		}
		if string(got) != grants[s] {
			t.Errorf("%s grants %s, want %s", s, got, grants[s])
		}
	}
}

func TestNoPartitionIsLeftOut(t *testing.T) {
	const copies = 5000
	states := map[fsm.TP]State{{Topic: 2}: Behind}
	for n := range int32(copies) {
		states[fsm.TP{Topic: 1, Partition: n}] = Copying
	}

	raw, err := json.Marshal(TableOf(Ready, states))
	if err != nil {
		t.Fatal(err)
	}
	var table Table
	if err := json.Unmarshal(raw, &table); err != nil {
		t.Fatal(err)
	}

	for tp, want := range states {
		if got := table.State(tp); got != want || table.MayCopyFrom(tp) != (want == Behind) {
			t.Fatalf("%v is %s, want %s", tp, got, want)
		}
	}
	if table.State(fsm.TP{Topic: 3}) != Ready || table.Damaged() != copies || table.Offline() != copies {
		t.Errorf("%d are damaged, and %d offline", table.Damaged(), table.Offline())
	}
}

func TestUnknownGrantsNothing(t *testing.T) {
	tp := fsm.TP{Topic: 1}
	for _, raw := range []string{`{}`, `{"others":"a later state"}`, `{"others":"ready","listed":{"a later state":{"1":[0]}}}`,
		`{"others":"ready","listed":{"a later state":{"1":[0]},"another":{"1":[1]}}}`, `{"others":"ready","listed":{"a later state":{"1":[1]},"another":{"1":[0]}}}`} {
		var table Table
		if err := json.Unmarshal([]byte(raw), &table); err != nil {
			t.Fatal(err)
		}
		if table.State(tp) != Unknown || table.MayCopyFrom(tp) || table.Offline() == 0 {
			t.Errorf("%s: the partition is %s", raw, table.State(tp))
		}
	}
}

func TestOnlyWrittenOff(t *testing.T) {
	first, second := fsm.TP{Topic: 1}, fsm.TP{Topic: 2}
	table := TableOf(Ready, map[fsm.TP]State{first: Quarantined, second: Copying})
	table.WrittenOff = SetOf(first)
	if table.OnlyWrittenOff() {
		t.Error("a copy counts as written off")
	}
	table.WrittenOff = SetOf(first, second)
	if !table.OnlyWrittenOff() {
		t.Error("both are written off")
	}
}

func TestDifferingTopics(t *testing.T) {
	got := Set{1: {0}, 2: {0, 1}, 3: {0}}.DifferingTopics(Set{1: {0}, 2: {0}, 4: {0}})
	slices.Sort(got)
	if !slices.Equal(got, []uint64{2, 3, 4}) {
		t.Errorf("the sets differ in topics %v", got)
	}
}
