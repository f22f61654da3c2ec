package clustertest

import (
	"maps"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/raft/raftnode"
)

// Witnessed is Running with node 3 as the witness. Nodes 1 and 2 lead all groups.
func Witnessed(t *testing.T, edit func(*Config)) *Rig {
	t.Helper()
	r := NewRig(t, edit)
	r.Witness = 3
	return r.RunWitnessed()
}

// RunWitnessed starts all three nodes of a rig whose Witness is set, and waits as Witnessed does.
func (r *Rig) RunWitnessed() *Rig {
	r.T.Helper()
	r.Start(1, 2, 3)
	for _, m := range r.Members {
		r.Holds(m, fsm.CatalogGroup, "three nodes and a witness among them", func(g *fsm.Group) bool {
			return len(g.Catalog.Nodes) == 3 && g.Catalog.Witness() == r.Witness
		})
		r.Sees(m, "leaders with a broker", func(s *clientview.Published) bool {
			return s.View.CatalogReady && !slices.ContainsFunc(s.Leaders, func(id int32) bool { return id <= 0 || id == r.Witness })
		})
	}
	return r
}

// Checkpoint moves a node's checkpoints to what it has applied, as its applier does after a flush.
func (m *Member) Checkpoint() {
	for _, g := range m.Node.Groups() {
		var index uint64
		var state []byte
		g.Read(func(s *fsm.Group) { index, state = s.Index, s.Encode() })
		g.Log().SetCheckpoint(index, state)
	}
}

// Excuse excuses a node, and waits until every running node knows.
func (r *Rig) Excuse(id int32) {
	r.T.Helper()
	r.Submit(r.LeaderOf(fsm.CatalogGroup).Node, fsm.CatalogGroup, fsm.KindExcuseNode, fsm.ExcuseNode{ID: id})
	for _, m := range r.Members {
		r.Holds(m, fsm.CatalogGroup, "the excuse", func(g *fsm.Group) bool { return g.Catalog.Nodes[id].Excused })
	}
}

// LetWitnessLead makes the witness lead the catalog until another node is started again. The others
// announce that they stop, so it has nobody to hand over to.
func (r *Rig) LetWitnessLead() {
	r.T.Helper()
	witness, others := r.Members[r.Witness], raftnode.Without(slices.Collect(maps.Keys(r.Members)), r.Witness)
	for _, id := range others {
		r.Members[id].Cluster.AnnounceStop()
		r.Until("the announcement of a stop", func() bool { a := witness.Cluster.Announcements()[id]; return a != nil && a.Stopping })
	}
	r.Until("the witness leads the catalog", func() bool {
		for _, id := range others {
			_ = r.Members[id].Node.Catalog().Transfer(r.Ctx(), r.Witness, "a test") // only the leader can
		}
		leader, _ := announce.AnnouncedLeader(fsm.CatalogGroup, r.Members[others[0]].Cluster.Announcements())
		return leader == r.Witness
	})
}
