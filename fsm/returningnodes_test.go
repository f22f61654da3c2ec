package fsm

import "testing"

// A node that returns counts as a replica that is out of sync, so min.insync.replicas may refuse writes until its copy is complete.
func TestOnlyTheSuccessorOfAMemberReturns(t *testing.T) {
	register := func(m *machine, id int32, incarnation string) {
		m.want("register", Control(KindRegisterNode, RegisterNode{Node: CatalogNode{ID: id, Incarnation: incarnation, Raft: "r:1"}}), Done, 0)
	}
	replace := func(m *machine, id int32) {
		m.want("replace", Control(KindRemoveNode, RemoveNode{ID: id, Replace: true}), Done, 0)
		m.want("left", Control(KindNodeLeft, NodeLeft{ID: id, StateIndex: m.Catalog.Nodes[id].StateIndex}), Done, 0)
	}
	for _, tc := range []struct {
		name    string
		returns bool
		prepare func(*machine)
	}{
		{"a member is replaced", true, func(m *machine) {
			register(m, 3, incA)
			replace(m, 3)
		}},
		{"the majority is lost during a replacement", false, func(m *machine) {
			register(m, 3, incA)
			replace(m, 3)
			applyOne(t, m.Group, KindRecover, Recover{Number: 1, Survivor: 1})
		}},
		{"a node is replaced before it has joined", false, func(m *machine) {
			m.want("add", Control(KindAddNode, AddNode{ID: 3, Raft: "r:1"}), Done, 0)
			register(m, 3, incA)
			replace(m, 3)
		}},
	} {
		m := catalogAt(t, RisingEpochsLevel)
		register(m, 1, incA)
		register(m, 2, incA)
		tc.prepare(m)
		awaited := m.Catalog.Nodes[3].Returns()
		register(m, 3, incB)
		if joining := m.Catalog.Nodes[3].Returns(); awaited != tc.returns || joining != tc.returns {
			t.Errorf("%s: the new node returns while it is awaited: %t, and while it joins: %t; want %t", tc.name, awaited, joining, tc.returns)
		}
	}
}
