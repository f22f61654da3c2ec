package fsm

import "testing"

// witnessCatalog applies commands about nodes.
type witnessCatalog struct{ *machine }

func (c witnessCatalog) do(why string, kind Kind, args any) {
	c.t.Helper()
	expect(c.t.(*testing.T), c.applyOne(Control(kind, args)), why)
}

func (c witnessCatalog) register(why string, id int32, incarnation string, witness bool) {
	c.t.Helper()
	c.do(why, KindRegisterNode, RegisterNode{Node: CatalogNode{ID: id, Incarnation: incarnation, Raft: "r:1", Witness: witness}})
}

// settle ends a node's joining or leaving.
func (c witnessCatalog) settle(id int32) {
	c.t.Helper()
	since := c.Catalog.Nodes[id].StateIndex
	c.do("", KindNodeJoined, NodeJoined{ID: id, StateIndex: since})
	c.do("", KindNodeLeft, NodeLeft{ID: id, StateIndex: since})
}

// twoBrokers returns a catalog with the founders 1 and 2.
func twoBrokers(t *testing.T, level int) witnessCatalog {
	c := witnessCatalog{newMachine(t, CatalogGroup)}
	c.register("", 1, incA, false)
	c.register("", 2, incA, false)
	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: level, Seed: seedA})
	return c
}

func withWitness(t *testing.T) witnessCatalog {
	c := twoBrokers(t, WitnessLevel)
	c.register("", 3, incA, true)
	return c
}

func TestWitnessNeedsItsLevel(t *testing.T) {
	c := twoBrokers(t, WitnessLevel-1)
	c.register("feature level 8", 3, incA, true)
	c.do("feature level 8", KindAddNode, AddNode{ID: 3, Raft: "r:3", Witness: true})
	c.do("no witness", KindExcuseNode, ExcuseNode{ID: 2})
	if version := c.Encode()[len(stateMagic)]; version != 11 {
		t.Errorf("the state has version %d", version)
	}
}

func TestOneWitnessAndAlwaysABroker(t *testing.T) {
	c := withWitness(t)
	c.register("one at most", 4, incA, true)
	c.do("one at most", KindAddNode, AddNode{ID: 4, Raft: "r:4", Witness: true})
	c.register("its role is fixed", 3, incA, false)
	c.register("its role is fixed", 2, incA, true)
	c.do("is a witness", KindPlaceGroup, PlaceGroup{Group: 1, Nodes: []int32{1}, Factor: 1})
	c.do("", KindRemoveNode, RemoveNode{ID: 2})
	c.settle(2)
	c.do("last broker", KindRemoveNode, RemoveNode{ID: 1})
	c.do("last broker", KindRemoveNode, RemoveNode{ID: 1, Replace: true})
	c.do("", KindRemoveNode, RemoveNode{ID: 3})
	if c.Catalog.Witness() != 3 {
		t.Error("a witness that still votes does not count")
	}
	c.settle(3)
	c.do("", KindPlaceGroup, PlaceGroup{Group: 1, Nodes: []int32{1}, Factor: 1})
	c.do("rebalance", KindAddNode, AddNode{ID: 3, Raft: "r:3", Witness: true})
}

func TestRoleMustFitTheOrder(t *testing.T) {
	c := twoBrokers(t, WitnessLevel)
	c.do("", KindAddNode, AddNode{ID: 3, Raft: "r:3"})
	c.register("members add 3 --witness --address r:3", 3, incA, true)
	c.do("", KindAddNode, AddNode{ID: 3, Raft: "r:3", Witness: true})
	c.register("was added as the witness", 3, incA, false)
	if c.Catalog.Witness() != 0 {
		t.Error("an awaited witness counts")
	}
	c.do("", KindRemoveNode, RemoveNode{ID: 3})
	c.do("", KindAddNode, AddNode{ID: 4, Raft: "r:4", Witness: true})
	c.register("", 4, incA, true)
	c.settle(4)
	for _, next := range []struct {
		incarnation string
		witness     int32
	}{{incB, 4}, {incA, 0}} {
		c.do("", KindRemoveNode, RemoveNode{ID: 4, Replace: true})
		c.settle(4)
		c.register("", 4, next.incarnation, next.witness != 0)
		c.settle(4)
		if n := c.Catalog.Nodes[4]; c.Catalog.Witness() != next.witness || n.State != NodeMember || n.Replace {
			t.Errorf("the replacement is %+v", n)
		}
	}
}

func TestExcuse(t *testing.T) {
	c := withWitness(t)
	c.do("is the witness", KindExcuseNode, ExcuseNode{ID: 3})
	c.do("not in the cluster", KindExcuseNode, ExcuseNode{ID: 9})
	c.do("", KindExcuseNode, ExcuseNode{ID: 2})
	since := c.Index
	c.do("", KindExcuseNode, ExcuseNode{ID: 2})
	c.do("last broker", KindExcuseNode, ExcuseNode{ID: 1})
	c.do("", KindRegisterNode, RegisterNode{Node: CatalogNode{ID: 2, Incarnation: incA, Raft: "moved:1"}})
	c.do("", KindEndExcuse, EndExcuse{ID: 2, ExcuseIndex: since - 1})
	if n := c.Catalog.Nodes[2]; !n.Excused || n.ExcuseIndex != since {
		t.Fatalf("after a move and a late report the node is %+v", n)
	}
	compareWithFile(t, c.Group, "testdata/state-v12.hex")
	c.do("", KindEndExcuse, EndExcuse{ID: 2, ExcuseIndex: since})
	if c.Catalog.Nodes[2].Excused || c.Catalog.Version != c.Index {
		t.Error("the excuse does not end, or nobody learns of it")
	}
	c.do("", KindExcuseNode, ExcuseNode{ID: 1})
	c.do("", KindRemoveNode, RemoveNode{ID: 1, Replace: true})
	c.settle(1)
	c.do("", KindRegisterNode, RegisterNode{Node: CatalogNode{ID: 1, Incarnation: incB, Excused: true, ExcuseIndex: 1}})
	if c.Catalog.Nodes[1].Excused {
		t.Error("a new incarnation is excused")
	}
}
