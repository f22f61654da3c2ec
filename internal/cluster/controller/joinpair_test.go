package controller_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/internal/testkit/simnet"
)

// growingRig is a cluster that node 1 has founded alone.
type growingRig struct{ *clustertest.Rig }

func newGrowingRig(r *clustertest.Rig, added ...int32) growingRig {
	r.T.Helper()
	r.EditNode = func(cfg *raftnode.Config) { cfg.Bootstrap.Founders = []int32{1} }
	r.Start(1)
	r.Until("node 1 has a feature level", func() bool { return r.Members[1].Node.FeatureLevel() > 0 })
	r.Create(r.Members[1], "t", clustertest.Groups)

	g := growingRig{r}
	for _, id := range added {
		g.add(id)
	}
	return g
}

func (r growingRig) add(id int32) {
	r.T.Helper()
	r.Peers[id] = simnet.Address(id)
	r.Submit(r.Members[1].Node, fsm.CatalogGroup, fsm.KindAddNode, fsm.AddNode{ID: id, Raft: r.Peers[id], Witness: id == r.Witness})
}

func (r growingRig) remove(id int32, replace bool) {
	r.T.Helper()
	if _, err := r.Members[1].Cluster.RemoveNode(r.Ctx(), id, replace); err != nil {
		r.T.Fatalf("remove node %d: %v", id, err)
	}
}

// startCopying starts a node whose broker copies in every Raft group until finishCopy is called.
func (r growingRig) startCopying(id int32) {
	r.T.Helper()
	m := r.Join(id, r.NewNode(id))
	for g := range uint32(clustertest.Groups) {
		m.Applier.Edit(func() {
			m.Applier.Trouble[g] = []apply.PartitionStatus{{Topic: "t", State: replicastate.Copying}}
		})
	}
	m.Cluster.Open()
	if err := m.Node.Open(); err != nil {
		r.T.Fatal(err)
	}
}

func (r growingRig) finishCopy(id int32) {
	a := r.Members[id].Applier
	a.Edit(func() { clear(a.Trouble) })
}

// staysLearner waits until the nodes are learners in every group, and fails if they get a vote within 12 s, which is
// longer than two attempts to promote them take.
func (r growingRig) staysLearner(ids ...int32) {
	r.T.Helper()
	for _, id := range ids {
		r.Until(fmt.Sprintf("node %d is a learner in every group", id), func() bool {
			return len(awaitMember(r.Rig, r.Members[1], id, "joining").Learns) == clustertest.Groups
		})
	}

	watch.Pause(r.T.Context(), 12*time.Second)
	for _, g := range r.Members[1].Node.Groups() {
		if voters := g.Voters(); !slices.Equal(voters, []int32{1}) {
			r.T.Fatalf("group %d has the voters %v", g.ID, voters)
		}
		if g.Leading.Get() == nil {
			r.T.Fatalf("node 1 does not lead group %d", g.ID)
		}
	}
}

func (r growingRig) awaitVoters(ids ...int32) {
	r.T.Helper()
	for _, id := range ids {
		awaitVotes(r.Rig, r.Members[1], id)
	}
}

func (r growingRig) joiningFinding(id int32) finding.Finding {
	r.T.Helper()
	s := r.Members[1].Cluster.Status()
	i := slices.IndexFunc(s.Shown(), func(f finding.Finding) bool { return f.Kind == finding.NodeJoining && f.Node == id })
	if i < 0 {
		r.T.Fatalf("status does not say that node %d is joining: %+v", id, s.Shown())
	}
	return s.Shown()[i]
}

// inGrowingRig runs a test in simulated time on a single member that awaits the added nodes.
func inGrowingRig(t *testing.T, added []int32, test func(t *testing.T, r growingRig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newGrowingRig(clustertest.NewRig(t, nil), added...)) })
}

// The new nodes have copied the partitions of one Raft group, and still copy the others.
func TestNoGroupIsPromotedBeforeAllAreCopied(t *testing.T) {
	inGrowingRig(t, []int32{2, 3}, func(t *testing.T, r growingRig) {
		for _, id := range []int32{2, 3} {
			r.startCopying(id)
			a := r.Members[id].Applier
			a.Edit(func() { delete(a.Trouble, fsm.CatalogGroup) })
		}
		r.staysLearner(2, 3)

		r.finishCopy(2)
		r.finishCopy(3)
		r.awaitVoters(2, 3)
	})
}

func TestSecondNodeGetsItsVoteWithTheThird(t *testing.T) {
	inGrowingRig(t, []int32{2, 3}, func(t *testing.T, r growingRig) {
		r.Start(2)
		r.startCopying(3)
		r.staysLearner(2, 3)
		if got := r.joiningFinding(2).What; !strings.HasPrefix(got, "node 2 has copied everything, and waits for node 3") {
			t.Errorf("of node 2 status says %q", got)
		}
		if got := r.joiningFinding(3).What; got != "node 3 is joining, and votes together with node 2 when both have everything" {
			t.Errorf("of node 3 status says %q", got)
		}

		r.Stop(2)
		r.finishCopy(3)
		r.staysLearner(2, 3)
		r.Create(r.Members[1], "while-2-is-down", clustertest.Groups)

		r.Start(2)
		r.awaitVoters(2, 3)
		r.Reports(r.Members[1], "a healthy cluster", func(s status.Cluster) bool { return s.Healthy && s.Tolerance().Spare == 1 })
	})
}

func TestThirdNodeNeverStarts(t *testing.T) {
	inGrowingRig(t, []int32{2, 3}, func(t *testing.T, r growingRig) {
		r.Start(2)
		r.staysLearner(2)
		if got := r.joiningFinding(2).Next; !strings.Contains(got, "lockstep members remove 3") {
			t.Errorf("the next step is %q", got)
		}
		if got := awaitMember(r.Rig, r.Members[1], 2, "joining").Problem; !strings.Contains(got, "waits for node 3") {
			t.Errorf("the list of members says %q", got)
		}

		r.remove(3, false)
		r.awaitVoters(2)
	})
}

func TestSecondNodeAloneGetsItsVote(t *testing.T) {
	inGrowingRig(t, []int32{2}, func(_ *testing.T, r growingRig) {
		r.Start(2)
		r.awaitVoters(2)
	})
}

func TestSecondNodeIsReplacedWhileBothCopy(t *testing.T) {
	inGrowingRig(t, []int32{2, 3}, func(t *testing.T, r growingRig) {
		r.startCopying(2)
		r.Start(3)
		r.staysLearner(2, 3)

		r.Stop(2)
		r.remove(2, true)
		awaitMember(r.Rig, r.Members[1], 2, "awaited")
		r.staysLearner(3)

		if err := os.RemoveAll(r.DataDir(2)); err != nil {
			t.Fatal(err)
		}
		r.Start(2)
		r.awaitVoters(2, 3)
	})
}

// The removal of one node must not wait for the other one's copy, which never ends here.
func TestBothJoiningNodesAreLostAndRemoved(t *testing.T) {
	inGrowingRig(t, []int32{2, 3}, func(_ *testing.T, r growingRig) {
		r.Submit(r.Members[1].Node, fsm.CatalogGroup, fsm.KindPlaceGroup, fsm.PlaceGroup{Group: 1, Nodes: []int32{1}, Factor: 3})
		r.startCopying(2)
		r.startCopying(3)
		r.staysLearner(2, 3)

		r.Stop(2, 3)
		r.remove(2, false)
		awaitMember(r.Rig, r.Members[1], 2, "gone")
		r.staysLearner(3)
		r.remove(3, false)
		awaitMember(r.Rig, r.Members[1], 3, "gone")
	})
}

// Announcements outlive their node for a while. Here node 2 has just been cut off when node 3 finishes its copy.
func TestNoVoteForANodeThatHasJustFailed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newGrowingRig(clustertest.NewLinked(t, nil), 2, 3)
		r.Start(2)
		r.startCopying(3)
		r.staysLearner(2, 3)

		r.finishCopy(3)
		r.Cut(2, 1, 3)
		r.staysLearner(2, 3)
		r.Heal()
		r.awaitVoters(2, 3)
	})
}

func TestLeaderRestartsBetweenThePromotions(t *testing.T) {
	inGrowingRig(t, []int32{2, 3}, func(t *testing.T, r growingRig) {
		r.Start(2)
		r.startCopying(3)
		r.staysLearner(2, 3)

		_, nodes := r.Members[1].Node.CatalogNodes()
		if err := r.Members[1].Node.Catalog().Promote(nodes[2].RaftServer(), nodes[2].Raft); err != nil {
			t.Fatal(err)
		}
		r.Stop(1)
		r.finishCopy(3)
		r.Start(1)
		r.awaitVoters(2, 3)
	})
}

func TestWitnessGetsItsVoteWithTheSecondBroker(t *testing.T) {
	inGrowingRig(t, nil, func(t *testing.T, r growingRig) {
		r.Witness = 2
		r.add(2)
		r.add(3)
		r.Start(2)
		r.staysLearner(2)
		if got := r.joiningFinding(2).Next; !strings.HasSuffix(got, "remove the witness first: lockstep members remove 2") {
			t.Errorf("the next step is %q", got)
		}

		r.startCopying(3)
		r.staysLearner(2, 3)

		r.finishCopy(3)
		r.awaitVoters(2, 3)
	})
}

func TestFiveNodesFromOne(t *testing.T) {
	inGrowingRig(t, []int32{2, 3, 4, 5}, func(_ *testing.T, r growingRig) {
		r.Start(5)
		r.staysLearner(5)
		r.Start(2, 3, 4)
		r.awaitVoters(2, 3, 4, 5)
	})
}
