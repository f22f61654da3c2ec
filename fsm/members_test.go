package fsm

import (
	"slices"
	"strings"
	"testing"
)

const (
	incA = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	incB = "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
)

// A node is awaited, joining, a member, leaving and gone, and returns with another
// incarnation. The first incarnation may not return.
func TestNodeComesAndGoes(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	must := func(kind Kind, args any) { t.Helper(); expect(t, applyOne(t, m.Group, kind, args), "") }
	refused := func(why string, kind Kind, args any) { t.Helper(); expect(t, applyOne(t, m.Group, kind, args), why) }
	state := func(id int32, want NodeState) *CatalogNode {
		t.Helper()
		n := m.Catalog.Nodes[id]
		if n == nil || n.State != want {
			t.Fatalf("node %d is %+v, want it %q", id, n, want)
		}
		return n
	}
	register := func(id int32, inc string) RegisterNode {
		return RegisterNode{Node: CatalogNode{ID: id, Incarnation: inc, Raft: "r:1", State: NodeMember, JoinedLater: false, StateIndex: 99}}
	}
	must(KindRegisterNode, register(1, incA))
	if n := state(1, NodeMember); n.RaftServer() != "1" || n.StateIndex != 0 {
		t.Errorf("a founder is %+v, called %s", n, n.RaftServer())
	}
	refused("last member", KindRemoveNode, RemoveNode{ID: 1})
	refused("already", KindAddNode, AddNode{ID: 1, Raft: "r:1"})
	refused("host:port", KindAddNode, AddNode{ID: 2})

	must(KindAddNode, AddNode{ID: 2, Raft: "r:2"})
	state(2, NodeAwaited)
	must(KindRegisterNode, register(2, incA))
	n := state(2, NodeJoining)
	if n.RaftServer() != "2."+incA[:16] || n.StateIndex == 99 {
		t.Errorf("a later node is %+v, called %s", n, n.RaftServer())
	}
	must(KindAddNode, AddNode{ID: 3, Raft: "r:3"})
	refused("node 2 is joining", KindRegisterNode, register(3, incA))
	refused("one at a time", KindRemoveNode, RemoveNode{ID: 1})
	must(KindNodeJoined, NodeJoined{ID: 2, StateIndex: n.StateIndex + 1}) // about another order: no effect
	state(2, NodeJoining)
	must(KindNodeJoined, NodeJoined{ID: 2, StateIndex: n.StateIndex})
	state(2, NodeMember)

	topic := applyOne(t, m.Group, KindCreateTopic, CreateTopic{Name: "t", Partitions: 1, Groups: 1}).Topic
	must(KindTakeRebuild, TakeRebuild{Topic: topic, Node: 2})
	must(KindRemoveNode, RemoveNode{ID: 2, Replace: true})
	since := state(2, NodeLeaving).StateIndex
	refused("wait until it is gone", KindAddNode, AddNode{ID: 2, Raft: "r:2"})
	must(KindNodeLeft, NodeLeft{ID: 2, StateIndex: since})
	if n := state(2, NodeAwaited); n.PreviousIncarnation != incA || n.Incarnation != "" {
		t.Errorf("an awaited node is %+v", n)
	}
	if len(m.Catalog.Rebuilds) != 0 {
		t.Error("a node that went keeps a lease")
	}
	refused("move it aside", KindRegisterNode, register(2, incA))
	must(KindRegisterNode, register(2, incB))
	must(KindNodeJoined, NodeJoined{ID: 2, StateIndex: state(2, NodeJoining).StateIndex})
	if got := state(2, NodeMember).RaftServer(); got != "2."+incB[:16] {
		t.Errorf("it is called %s", got)
	}
	must(KindRemoveNode, RemoveNode{ID: 1})
	must(KindNodeLeft, NodeLeft{ID: 1, StateIndex: state(1, NodeLeaving).StateIndex})
	state(1, NodeGone)
	refused("members add 1", KindRegisterNode, register(1, incB))
	refused("not in the cluster", KindRemoveNode, RemoveNode{ID: 1})
	must(KindAddNode, AddNode{ID: 1, Raft: "r:1"})
	refused("move it aside", KindRegisterNode, register(1, incA))
	same := reload(t, m.Group)
	if got, want := string(mustJSON(same.Catalog.state())), string(mustJSON(m.Catalog.state())); got != want {
		t.Errorf("a snapshot holds %s, want %s", got, want)
	}
}

// A removal can be cancelled until the node has left. The node is joining again, and the
// old order has no effect any longer.
func TestRemovalIsCancelled(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	must := func(kind Kind, args any) { t.Helper(); expect(t, applyOne(t, m.Group, kind, args), "") }
	refused := func(why string, kind Kind, args any) { t.Helper(); expect(t, applyOne(t, m.Group, kind, args), why) }
	for id := int32(1); id <= 4; id++ {
		must(KindRegisterNode, RegisterNode{Node: CatalogNode{ID: id, Incarnation: incA, Raft: "r:1"}})
	}
	must(KindPlaceGroup, PlaceGroup{Group: 1, Nodes: []int32{1, 2, 3}, Factor: 3})
	must(KindPlaceGroup, PlaceGroup{Group: 2, Nodes: []int32{1, 2, 3}, Factor: 3})
	refused("not leaving", KindKeepNode, KeepNode{ID: 9})
	before := m.Catalog.Version
	must(KindKeepNode, KeepNode{ID: 2}) // already a member: no effect
	if m.Catalog.Version != before {
		t.Error("what is no news changes the catalog")
	}
	must(KindRemoveNode, RemoveNode{ID: 2})
	order := m.Catalog.Nodes[2].StateIndex
	refused("one at a time", KindRemoveNode, RemoveNode{ID: 3, Replace: true})
	refused("in the meantime", KindKeepNode, KeepNode{ID: 2, StateIndex: order - 1})
	must(KindKeepNode, KeepNode{ID: 2, StateIndex: order})
	n := m.Catalog.Nodes[2]
	if n.State != NodeJoining || n.Incarnation != incA || n.RaftServer() != "2" || n.StateIndex != m.Index {
		t.Errorf("it is %+v, called %s", n, n.RaftServer())
	}
	if p := m.Catalog.Placements[1]; !slices.Equal(p.Nodes, []int32{1, 3, 4}) {
		t.Errorf("its seat went to another, and is %v", p.Nodes)
	}
	must(KindNodeLeft, NodeLeft{ID: 2, StateIndex: order}) // late: no effect
	refused("one at a time", KindRemoveNode, RemoveNode{ID: 3, Replace: true})
	must(KindNodeJoined, NodeJoined{ID: 2, StateIndex: n.StateIndex})
	// The node is removed again, to be replaced. A node that was lost meanwhile is replaced
	// first.
	must(KindRemoveNode, RemoveNode{ID: 2, Replace: true})
	must(KindKeepNode, KeepNode{ID: 2, StateIndex: m.Catalog.Nodes[2].StateIndex})
	if n := m.Catalog.Nodes[2]; n.Replace {
		t.Errorf("it is to come again: %+v", n)
	}
	must(KindNodeJoined, NodeJoined{ID: 2, StateIndex: m.Catalog.Nodes[2].StateIndex})
	must(KindRemoveNode, RemoveNode{ID: 3, Replace: true})
	must(KindNodeLeft, NodeLeft{ID: 3, StateIndex: m.Catalog.Nodes[3].StateIndex})
	refused("not leaving", KindKeepNode, KeepNode{ID: 3})
	// Removing a joining node cancels its joining.
	must(KindRegisterNode, RegisterNode{Node: CatalogNode{ID: 3, Incarnation: incB, Raft: "r:1"}})
	refused("one at a time", KindRemoveNode, RemoveNode{ID: 4, Replace: true})
	must(KindRemoveNode, RemoveNode{ID: 3, Replace: true})
	must(KindNodeLeft, NodeLeft{ID: 3, StateIndex: m.Catalog.Nodes[3].StateIndex})
	must(KindRemoveNode, RemoveNode{ID: 4, Replace: true})
	same := reload(t, m.Group)
	if got, want := string(mustJSON(same.Catalog.state())), string(mustJSON(m.Catalog.state())); got != want {
		t.Errorf("a snapshot holds %s, want %s", got, want)
	}
}

func expect(t *testing.T, r Result, why string) {
	t.Helper()
	if (why == "") != (r.Verdict == Done) || !strings.Contains(r.Message, why) {
		t.Errorf("the verdict is %+v, want %q", r, why)
	}
}

// After a recovery from a lost quorum the survivor is alone. The other nodes return as new
// ones.
func TestRecoveryRemovesTheOtherNodes(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	for id := int32(1); id <= 3; id++ {
		expect(t, applyOne(t, m.Group, KindRegisterNode, RegisterNode{Node: CatalogNode{ID: id, Incarnation: incA, Raft: "r:1"}}), "")
	}
	expect(t, applyOne(t, m.Group, KindRemoveNode, RemoveNode{ID: 2, Replace: true}), "") // it was leaving
	applyOne(t, m.Group, KindRecover, Recover{Number: 1, Survivor: 2})
	if m.Catalog.Nodes[2].Replace {
		t.Error("the survivor is still asked to come back")
	}
	for id, want := range map[int32]NodeState{1: NodeGone, 2: NodeMember, 3: NodeGone} {
		if got := m.Catalog.Nodes[id].State; got != want {
			t.Errorf("node %d is %q, want %q", id, got, want)
		}
	}
	if m.Catalog.Version != m.Index {
		t.Error("nobody is told of the change")
	}
}

// After a recovery the new machines run before they are added.
func TestEmptySuccessorIsNotToldToMoveItsFiles(t *testing.T) {
	gone := CatalogNode{ID: 3, State: NodeGone, PreviousIncarnation: incA}

	for incarnation, moves := range map[string]bool{incA: true, incB: false} {
		why := gone.Refusal(incarnation)
		if strings.Contains(why, "aside") != moves || !strings.Contains(why, "members add 3") {
			t.Errorf("%.1s: %s", incarnation, why)
		}
	}
}
