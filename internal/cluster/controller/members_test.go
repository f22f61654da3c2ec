package controller_test

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// A node that lost its disk is removed from every group and comes back as a new one. It becomes
// a voter when its broker has everything.
func TestReplaceANode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		order := r.Members[2].Cluster
		r.Stop(3)
		if err := os.RemoveAll(r.DataDir(3)); err != nil {
			t.Fatal(err)
		}
		if _, err := order.RemoveNode(r.Ctx(), 3, true); err != nil {
			t.Fatal(err)
		}
		awaitMember(r, r.Members[1], 3, "awaited")

		m := r.Join(3, r.NewNode(3))
		m.Applier.Edit(func() {
			m.Applier.Trouble[1] = []apply.PartitionStatus{{Topic: "t", State: replicastate.Copying}}
		})
		m.Cluster.Open()
		if err := m.Node.Open(); err != nil {
			t.Fatal(err)
		}
		awaitMember(r, r.Members[1], 3, "joining")
		var got status.Member
		if !r.Poll(func() bool {
			got = awaitMember(r, r.Members[1], 3, "joining")
			return len(got.Votes) == 2 && len(got.Learns) == 1
		}) {
			t.Fatalf("it does not vote in the groups that it has, and only those: %+v", got)
		}
		if got.Learns[0] != 1 {
			t.Errorf("it votes in a group that its broker is copying: %+v", got)
		}
		// Clients see a joining node only if it leads a group.
		r.Sees(r.Members[1], "two nodes for clients", func(s *clientview.Published) bool { return len(s.View.Nodes) == 2 || slices.Contains(s.Leaders, 3) })
		m.Applier.Edit(func() { delete(m.Applier.Trouble, 1) })
		awaitMember(r, r.Members[1], 3, "member")
		r.Sees(r.Members[1], "three nodes again", func(s *clientview.Published) bool { return len(s.View.Nodes) == 3 })
		for _, n := range r.Members[1].Node.Catalog().Servers() {
			if n.Node == 3 && (!n.Voter || !strings.HasPrefix(n.ID, "3.")) {
				t.Errorf("in the catalog's group it is %+v", n)
			}
		}
	})
}

// In a quiet group every broker is within a few entries of the end, even an empty one. So a
// node becomes a voter only when its broker has every entry, and every partition is open and
// compared.
func TestNoVoteBeforeTheBrokerHasAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		order := r.Members[2].Cluster
		r.Stop(3)
		if err := os.RemoveAll(r.DataDir(3)); err != nil {
			t.Fatal(err)
		}
		if _, err := order.RemoveNode(r.Ctx(), 3, true); err != nil {
			t.Fatal(err)
		}
		awaitMember(r, r.Members[1], 3, "awaited")
		m := r.Join(3, r.NewNode(3))
		m.Applier.Edit(func() {
			m.Applier.Trouble[1] = []apply.PartitionStatus{{Topic: "t", State: replicastate.Opening}}
			m.Applier.Stuck = map[uint32]uint64{0: 1}
		})
		m.Cluster.Open()
		if err := m.Node.Open(); err != nil {
			t.Fatal(err)
		}
		for _, g := range []uint32{0, 1} {
			// The next change that the group's leader would make.
			leader := r.LeaderOf(g)
			var next string
			var check func() error
			waiting := func() bool {
				next, check = leader.Cluster.NextChange(g)
				a := leader.Cluster.Announcements()[3]
				return next == "let node 3 vote" && announce.HasBroker(a) && a.Incarnation == m.Node.Incarnation() && a.Groups[g].Role == "follower" && a.Groups[g].CommitIndex > 0
			}
			if !r.Poll(waiting) {
				t.Fatalf("group %d is through with %q", g, next)
			}
			if err := check(); err == nil || !strings.Contains(err.Error(), "caught up yet") {
				t.Errorf("group %d: may node 3 vote? %v", g, err)
			}
		}
		m.Applier.Edit(func() { delete(m.Applier.Trouble, 1) })
		awaitMember(r, r.Members[1], 3, "joining") // group 0 delays it
		m.Applier.Edit(func() { m.Applier.Stuck = nil })
		awaitMember(r, r.Members[1], 3, "member")
	})
}

// Under load a broker is always a few entries behind. Its node becomes a voter all the same.
func TestANodeJoinsUnderLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("long: takes seconds of CPU to simulate")
	}

	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		one := r.Members[1]
		r.Stop(3)
		if err := os.RemoveAll(r.DataDir(3)); err != nil {
			t.Fatal(err)
		}
		if _, err := one.Cluster.RemoveNode(r.Ctx(), 3, true); err != nil {
			t.Fatal(err)
		}
		awaitMember(r, one, 3, "awaited")
		m := r.Join(3, r.NewNode(3))
		m.Applier.Edit(func() { m.Applier.Behind = 2 })
		m.Cluster.Open()
		if err := m.Node.Open(); err != nil {
			t.Fatal(err)
		}
		// Entries for every group; it does not matter that they are refused.
		load, done := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		for g := range uint32(clustertest.Groups) {
			wg.Go(func() {
				for watch.Pause(load, 5*time.Millisecond) {
					_, _ = one.Node.Submit(load, g, fsm.Control(fsm.KindClose, fsm.Close{Topic: 1 << 40}))
				}
			})
		}
		defer wg.Wait()
		defer done()
		awaitMember(r, one, 3, "member")
	})
}

// A leaving node first hands over what it leads. Afterwards it coordinates no consumer group,
// and is told that it was removed.
func TestRemoveANode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		if _, err := r.Members[1].Cluster.RemoveNode(r.Ctx(), 1, false); err != nil {
			t.Fatal(err)
		}
		awaitMember(r, r.Members[2], 1, "gone")
		r.Sees(r.Members[2], "two nodes, leading all", func(s *clientview.Published) bool {
			for _, l := range s.Leaders {
				if l != 2 && l != 3 {
					return false
				}
			}
			return len(s.View.Nodes) == 2 && s.View.Coordinator != 1
		})
		if one := r.Members[1].Node; !r.Poll(func() bool { return strings.Contains(one.Problem().Text, "was removed") }) {
			t.Fatalf("the node that was removed says %q", one.Problem().Text)
		}
	})
}

// A leaving node leaves the catalog's group last, because it reads there that it has to hand
// over.
func TestTheCatalogsGroupIsLeftLast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		first := r.Members[1].Cluster
		r.Sees(r.Members[1], "every group led at home", func(s *clientview.Published) bool { return slices.Equal(s.Leaders, []int32{1, 2, 3}) })
		announced := first.Announcements()
		if err := first.CheckCatalogLast(2, announced); err != nil {
			t.Errorf("a member that nobody asked to leave: %v", err)
		}
		if _, err := first.Submit(r.Ctx(), fsm.CatalogGroup, fsm.KindRemoveNode, fsm.RemoveNode{ID: 2}); err != nil {
			t.Fatal(err)
		}
		if err := first.CheckCatalogLast(2, announced); err == nil || !strings.Contains(err.Error(), "group 1 still has it") {
			t.Errorf("node 2 may leave the catalog's group while it leads group 1: %v", err)
		}
		if err := first.CheckCatalogLast(2, nil); err == nil || !strings.Contains(err.Error(), "no node announces that it leads") {
			t.Errorf("node 2 may leave the catalog's group while group 1 is not heard of: %v", err)
		}
		awaitMember(r, r.Members[1], 2, "gone")
	})
}

// A removal waits if it would leave a group without a reachable majority.
func TestNobodyIsRemovedFromAMinority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Stop(2)
		awaitDown(r, r.Members[1], 2)
		if _, err := r.Members[1].Cluster.RemoveNode(r.Ctx(), 3, false); err == nil || !strings.Contains(err.Error(), "node 2 is unreachable") {
			t.Fatalf("node 3 may leave node 1 alone: %v", err)
		}
		// The catalog accepts the removal, but the groups do not carry it out.
		if _, err := r.Members[1].Cluster.Submit(r.Ctx(), fsm.CatalogGroup, fsm.KindRemoveNode, fsm.RemoveNode{ID: 3}); err != nil {
			t.Fatal(err)
		}
		if next, check := r.Members[1].Cluster.NextChange(fsm.CatalogGroup); next == "" || check() == nil {
			t.Errorf("the next change is %q", next)
		}
	})
}

// An operator can move a group's leadership from any node.
func TestTransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		if err := r.Members[3].Cluster.Transfer(r.Ctx(), 0, 2); err != nil {
			t.Fatal(err)
		}
		r.Sees(r.Members[3], "group 0 led by node 2", func(s *clientview.Published) bool { return s.Leaders[0] == 2 })
		for _, bad := range []struct {
			group uint32
			to    int32
		}{{9, 1}, {0, 9}} {
			if err := r.Members[3].Cluster.Transfer(r.Ctx(), bad.group, bad.to); err == nil {
				t.Errorf("group %d was handed to node %d", bad.group, bad.to)
			}
		}
	})
}
