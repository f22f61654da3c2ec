package fsm

import (
	"slices"
	"testing"
)

// growing is a catalog whose founders are members, and that awaits all further nodes up to node 5.
type growing struct {
	*Group
	t *testing.T
}

func newGrowing(t *testing.T, level int, founders int32) growing {
	g := growing{newMachine(t, CatalogGroup).Group, t}
	g.expect("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: level, Seed: 1})
	for id := int32(1); id <= 5; id++ {
		if id <= founders {
			g.register("", id)
		} else {
			g.expect("", KindAddNode, AddNode{ID: id, Raft: "r:1"})
		}
	}
	return g
}

func (g growing) expect(refusal string, kind Kind, args any) {
	g.t.Helper()
	expect(g.t, applyOne(g.t, g.Group, kind, args), refusal)
}

func (g growing) register(refusal string, id int32) {
	g.t.Helper()
	g.expect(refusal, KindRegisterNode, RegisterNode{Node: CatalogNode{ID: id, Incarnation: incA, Raft: "r:1"}})
}

func (g growing) expectVoters(group uint32, want ...int32) {
	g.t.Helper()
	if got := g.Catalog.ExpectedVoters(group); !slices.Equal(got, want) {
		g.t.Errorf("group %d expects the voters %v, want %v", group, got, want)
	}
}

func TestTwoNodesJoinASingleMember(t *testing.T) {
	g := newGrowing(t, JoinPairLevel, 1)
	g.register("", 2)
	g.expectVoters(0, 1, 2, 3, 4, 5)
	g.register("", 4)
	g.expectVoters(0, 1, 2, 4)
	g.register("node 2 is joining", 3)
	g.expect("one at a time", KindRemoveNode, RemoveNode{ID: 1})

	for _, id := range []int32{2, 4} {
		g.expect("", KindNodeJoined, NodeJoined{ID: id, StateIndex: g.Catalog.Nodes[id].StateIndex})
	}
	g.register("", 3)
	g.register("node 3 is joining", 5)
}

func TestOtherwiseOneNodeJoinsAtATime(t *testing.T) {
	below := newGrowing(t, JoinPairLevel-1, 1)
	below.register("", 2)
	below.register("node 2 is joining", 3)
	below.expectVoters(0, 1, 2)

	two := newGrowing(t, JoinPairLevel, 2)
	two.register("", 3)
	two.register("node 3 is joining", 4)
}

func TestOneOfTwoJoiningNodesIsRemoved(t *testing.T) {
	g := newGrowing(t, JoinPairLevel, 1)
	g.register("", 2)
	g.register("", 3)
	g.expect("", KindRemoveNode, RemoveNode{ID: 2})
	g.expect("node 2 is leaving", KindRemoveNode, RemoveNode{ID: 3})
	g.register("node 2 is leaving", 4)

	g.expect("", KindNodeJoined, NodeJoined{ID: 3, StateIndex: g.Catalog.Nodes[3].StateIndex})
	if state := g.Catalog.Nodes[3].State; state != NodeJoining {
		t.Errorf("during the removal of node 2, node 3 became %q", state)
	}

	g.expect("", KindNodeLeft, NodeLeft{ID: 2, StateIndex: g.Catalog.Nodes[2].StateIndex})
	g.register("", 4)
	g.expectVoters(0, 1, 3, 4)
}

func TestExpectedVotersFollowPlacements(t *testing.T) {
	g := newGrowing(t, JoinPairLevel, 1)
	g.expect("", KindPlaceGroup, PlaceGroup{Group: 1, Nodes: []int32{1}, Factor: 1})
	g.expect("", KindPlaceGroup, PlaceGroup{Group: 2, Nodes: []int32{1}, Factor: 3})
	g.register("", 2)
	g.expectVoters(1, 1)
	g.expectVoters(2, 1, 2, 3, 4, 5)
}
