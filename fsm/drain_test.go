package fsm

import "testing"

func TestDrain(t *testing.T) {
	c := withWitness(t)
	c.do("feature level 9", KindDrainNode, DrainNode{ID: 2, Drained: true})
	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: MajorityLevel})
	c.do("not in the cluster", KindDrainNode, DrainNode{ID: 9, Drained: true})
	c.do("is the witness", KindDrainNode, DrainNode{ID: 3, Drained: true})
	c.do("", KindDrainNode, DrainNode{ID: 2, Drained: true})
	c.do("", KindDrainNode, DrainNode{ID: 2, Drained: true})
	c.do("last member that may lead", KindDrainNode, DrainNode{ID: 1, Drained: true})

	// A node that restarts at another address registers again. What it says of itself does not count.
	c.do("", KindRegisterNode, RegisterNode{Node: CatalogNode{ID: 2, Incarnation: incA, Raft: "moved:1"}})
	c.do("", KindRegisterNode, RegisterNode{Node: CatalogNode{ID: 1, Incarnation: incA, Raft: "moved:2", Drained: true}})
	if nodes := reload(t, c.Group).Catalog.Nodes; nodes[1].Drained || !nodes[2].Drained || nodes[2].Raft != "moved:1" {
		t.Errorf("after new addresses: %+v, %+v", nodes[1], nodes[2])
	}
	c.do("", KindDrainNode, DrainNode{ID: 2})
	c.do("", KindDrainNode, DrainNode{ID: 1, Drained: true})

	c.do("", KindRemoveNode, RemoveNode{ID: 1, Replace: true})
	c.settle(1)
	c.register("", 1, incB, false)
	if c.Catalog.Nodes[1].Drained || c.Catalog.Nodes[2].Drained {
		t.Errorf("after an undrain and a replacement: %+v, %+v", c.Catalog.Nodes[1], c.Catalog.Nodes[2])
	}
}
