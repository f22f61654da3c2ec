package controller_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// A node is lost for good while another one leaves. The removal cannot go on and blocks the
// replacement. So it is taken back, then the lost node is replaced.
func TestNodeIsLostWhileAnotherLeaves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		order := r.Members[1].Cluster
		if err := order.AddNode(r.Ctx(), 3, ""); err == nil || !strings.Contains(err.Error(), "not leaving") {
			t.Errorf("a removal that nobody ordered is taken back: %v", err)
		}
		r.Stop(2)
		awaitDown(r, r.Members[1], 2)
		// As if it was requested a moment before node 2 was lost.
		r.Submit(r.Members[1].Node, fsm.CatalogGroup, fsm.KindRemoveNode, fsm.RemoveNode{ID: 3})
		awaitMember(r, r.Members[1], 3, "leaving")
		if _, err := order.RemoveNode(r.Ctx(), 2, true); err == nil {
			t.Error("two nodes go at a time")
		}
		if err := order.AddNode(r.Ctx(), 3, r.Peers[3]); err == nil || !strings.Contains(err.Error(), "without --address") {
			t.Errorf("a node is let in that is leaving: %v", err)
		}
		if err := order.AddNode(r.Ctx(), 3, ""); err != nil {
			t.Fatal(err)
		}
		awaitVotes(r, r.Members[1], 3)
		if err := os.RemoveAll(r.DataDir(2)); err != nil {
			t.Fatal(err)
		}
		if _, err := order.RemoveNode(r.Ctx(), 2, true); err != nil {
			t.Fatal(err)
		}
		awaitMember(r, r.Members[1], 2, "awaited")
		r.Start(2)
		awaitMember(r, r.Members[1], 2, "member")
	})
}

// If a removal is taken back, the groups that have removed the node add it again, first without
// a vote. As long as it leads a group, clients see it.
func TestRemovalIsTakenBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(cfg *clustertest.Config) { cfg.UnreachableAfter = time.Hour })
		one, three := r.Members[1], r.Members[3].Applier
		// No other node is healthy, so node 3 cannot hand over.
		for id := int32(1); id <= 2; id++ {
			r.Members[id].Broker.Set(announce.BrokerReport{Since: time.Now()})
			r.Sees(r.Members[3], "a broker that is down", func(*clientview.Published) bool {
				announced := r.Members[3].Cluster.Announcements()
				return announced[id] != nil && !announced[id].Broker.Up
			})
		}
		r.Submit(one.Node, fsm.CatalogGroup, fsm.KindRemoveNode, fsm.RemoveNode{ID: 3})
		in := func(s raftnode.Server) bool { return s.Node == 3 }
		r.Until("group 1 gives node 3 up", func() bool { return !slices.ContainsFunc(r.Members[2].Node.Group(1).Servers(), in) })
		three.Edit(func() {
			three.Trouble[1] = []apply.PartitionStatus{{Topic: "t", State: replicastate.Connecting}}
		})
		if err := one.Cluster.AddNode(r.Ctx(), 3, ""); err != nil {
			t.Fatal(err)
		}
		r.Until("node 3 learns", func() bool { return len(awaitMember(r, one, 3, "joining").Learns) > 0 })
		r.Sees(one, "node 3, which leads", func(s *clientview.Published) bool { return len(s.View.Nodes) == 3 && s.Leaders[2] == 3 })
		three.Edit(func() { delete(three.Trouble, 1) })
		awaitVotes(r, one, 3)
	})
}

// A new node gets the address of a removed one, and of one that has moved, although the groups'
// configurations still have the old address.
func TestAnAddressIsUsedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		order := r.Members[1].Cluster
		if err := order.AddNode(r.Ctx(), 4, r.Peers[3]); err == nil || !strings.Contains(err.Error(), "node 3 is at") {
			t.Errorf("node 4 is awaited where node 3 is: %v", err)
		}
		// Node 3 moves.
		old := r.Peers[3]
		r.Stop(3)
		r.Peers[3] = "elsewhere:7400"
		r.Start(3)
		r.Holds(r.Members[1], fsm.CatalogGroup, "node 3's new address", func(g *fsm.Group) bool { return g.Catalog.Nodes[3].Raft == r.Peers[3] })
		awaitMember(r, r.Members[1], 3, "member")
		r.Peers[4] = old
		if err := order.AddNode(r.Ctx(), 4, old); err != nil {
			t.Fatal(err)
		}
		r.Start(4)
		awaitVotes(r, r.Members[1], 4)
		for _, s := range r.Members[1].Node.Catalog().Servers() {
			if s.Address != r.Peers[s.Node] {
				t.Errorf("in the configuration is %+v", s)
			}
		}
		// Node 4 is removed, and node 5 gets its address.
		if _, err := order.RemoveNode(r.Ctx(), 4, false); err != nil {
			t.Fatal(err)
		}
		awaitMember(r, r.Members[1], 4, "gone")
		r.Stop(4)
		r.Peers[5] = old
		delete(r.Peers, 4)
		if err := order.AddNode(r.Ctx(), 5, old); err != nil {
			t.Fatal(err)
		}
		r.Start(5)
		awaitVotes(r, r.Members[1], 5)
	})
}
