package controller

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/replicastate"
)

func TestHasEverything(t *testing.T) {
	n := &fsm.CatalogNode{Incarnation: "b", Excused: true, ExcuseIndex: 90}
	for name, spoil := range map[string]func(*announce.Announcement, *announce.GroupReport){
		"":                    func(*announce.Announcement, *announce.GroupReport) {},
		"its broker is down":  func(a *announce.Announcement, _ *announce.GroupReport) { a.Broker.Up = false },
		"another incarnation": func(a *announce.Announcement, _ *announce.GroupReport) { a.Incarnation = "c" },
		"before the excuse":   func(_ *announce.Announcement, g *announce.GroupReport) { g.AppliedIndex = 89 },
		"it lags":             func(_ *announce.Announcement, g *announce.GroupReport) { g.BrokerIndex = 79 },
		"it is not on disk":   func(_ *announce.Announcement, g *announce.GroupReport) { g.DurableIndex = 0 },
		"it has no floor yet": func(_ *announce.Announcement, g *announce.GroupReport) { g.DurableIndex, g.Log.Floor = 0, nil },
		"it attaches": func(_ *announce.Announcement, g *announce.GroupReport) {
			g.Table.Listed = map[replicastate.State]replicastate.Set{replicastate.Connecting: {1: {0}}}
		},
	} {
		a := &announce.Announcement{Incarnation: "b", Broker: announce.BrokerReport{Up: true},
			Groups: []announce.GroupReport{{AppliedIndex: 100, BrokerIndex: 100, DurableIndex: 70, Table: replicastate.Table{Others: replicastate.Ready},
				Log: announce.GroupLogReport{Floor: &announce.FloorReport{Checkpoint: 70}}}}}
		spoil(a, &a.Groups[0])
		if got := excusedNodeCaughtUp(n, a, []uint64{80}, true); got != (name == "") {
			t.Errorf("%q: the excuse ends: %t", name, got)
		}
	}
}

func TestExcusedBrokerMustReachWhatTheLogsMayHaveTrimmed(t *testing.T) {
	report := func(applied, floor uint64) announce.GroupReport {
		return announce.GroupReport{AppliedIndex: applied, Log: announce.GroupLogReport{Floor: &announce.FloorReport{Index: floor}}}
	}
	known := map[int32]*announce.Announcement{
		1: {Groups: []announce.GroupReport{report(14, 9), report(42, 40), report(7, 8)}},
		2: {Groups: []announce.GroupReport{report(14, 0), report(8, 8), {}}},
	}
	if got, want := raiseToFloors([]uint64{12, 8, 0}, known), []uint64{12, 40, 7}; !slices.Equal(got, want) {
		t.Errorf("the broker must reach %v, want %v", got, want)
	}
}

func TestWhoHoldsProducers(t *testing.T) {
	for name, c := range map[string]struct {
		full, up      bool
		broker, other uint64 // node 2's broker index, and node 1's checkpoint
		want          int32
	}{
		"its broker is down":     {true, false, 100, 90, 2},
		"it is slow":             {true, true, 60, 90, 2},
		"there is room":          {false, false, 60, 90, 0},
		"it only has to flush":   {true, true, 100, 90, 0},
		"the other is no faster": {true, false, 60, 50, 0},
	} {
		floor := &announce.FloorReport{Full: c.full, Index: 50, WaitsFor: 2, Checkpoints: map[int32]uint64{1: c.other, 2: 50}}
		known := map[int32]*announce.Announcement{
			1: {Broker: announce.BrokerReport{Up: true}, Groups: []announce.GroupReport{{Leading: true, Log: announce.GroupLogReport{Floor: floor}}}},
			2: {Broker: announce.BrokerReport{Up: c.up}, Groups: []announce.GroupReport{{BrokerIndex: c.broker}}},
		}
		if got := nodeBlockingProducers(1, known); got != c.want {
			t.Errorf("%s: node %d would be excused", name, got)
		}
	}
}
