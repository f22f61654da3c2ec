package controller_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

func wantError(t *testing.T, what string, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("%s: %v, want %q", what, err, words)
	}
}

// The witness has the only log with an acknowledged record. It wins, fills the other node and
// hands over.
func TestWitnessWinsAndHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		group := clustertest.TopicGroup(topic, 0)
		r.Stop(2)
		r.Until("an acknowledged record", func() bool { return r.Produce(r.LeaderOf(group), topic, 0, clustertest.Batch(7, 0, "v")).Code == 0 })
		r.Stop(1)
		r.Start(2)
		two := r.Members[2]
		r.Sees(two, "itself as every leader", func(s *clientview.Published) bool {
			return slices.Equal(s.Leaders, []int32{2, 2, 2}) && clustertest.Leads(s, "t", 0) == 2
		})
		r.HoldsPartition(two, group, fsm.TP{Topic: topic.ID}, "the record", func(p *fsm.Partition) bool { return p.NextOffset == 1 })
		r.Reports(r.Members[3], "that it handed over", func(s status.Cluster) bool {
			return slices.ContainsFunc(s.LeaderChanges, func(c raftnode.LeaderChange) bool { return c.Group == group && c.From == 3 && c.To == 2 })
		})
	})
}

// The nodes with a broker take turns as preferred leaders, and no admin request makes the witness lead.
func TestWitnessIsGivenNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		one := r.Members[1].Cluster
		r.Sees(r.Members[1], "the preferred leaders", func(s *clientview.Published) bool { return slices.Equal(s.Leaders, []int32{1, 2, 1}) })
		g := r.Members[1].Node.Group(2)
		var before *raftnode.Leadership
		r.Until("a transfer away from the preferred leader", func() bool {
			before = g.Leading.Get()
			return before != nil && g.Transfer(r.Ctx(), 2, "a test") == nil
		})
		r.Until("group 2 comes back", func() bool { l := g.Leading.Get(); return l != nil && l.Term > before.Term })
		r.Until("the refusal of a transfer", func() bool {
			err := one.Transfer(r.Ctx(), 1, 3)
			if err == nil {
				t.Fatal("the witness was given a Raft group")
			}
			return strings.Contains(err.Error(), "node 3 is a witness")
		})
		wantError(t, "place a group", one.PlaceGroup(r.Ctx(), 1, []int32{1}, 0), "first make it a full node")
		if got := one.Placement().Witness; got != 3 {
			t.Errorf("the placements name node %d as the witness", got)
		}
		// A leader whose broker is down keeps its groups, if only the witness is left.
		r.Stop(2)
		r.Until("the end of node 2's announcement", func() bool { return one.Announcements()[2] == nil })
		r.Members[1].Broker.Set(announce.BrokerReport{})
		for _, g := range r.Members[1].Node.Groups() {
			if to, why := one.TransferTarget(g, &raftnode.Leadership{}, map[int32]time.Time{3: {}}); to != 0 {
				t.Errorf("group %d is to go to node %d: %s", g.ID, to, why)
			}
		}
	})
}

func TestSuccessorOfAWitness(t *testing.T) {
	t.Parallel()
	node := func(role string, up bool, incomplete int, index uint64) *announce.Announcement {
		return &announce.Announcement{Broker: announce.BrokerReport{Up: up}, Groups: []announce.GroupReport{{Role: role, Table: tableWith(replicastate.Copying, incomplete), BrokerIndex: index}}}
	}
	stopping := node("follower", true, 0, 9)
	stopping.Stopping = true
	both := []int32{1, 2}
	for name, c := range map[string]struct {
		one, two  *announce.Announcement
		remaining []int32
		want      int32
	}{
		"the broker with most":       {node("follower", true, 0, 5), node("follower", true, 0, 9), both, 2},
		"the sounder one":            {node("follower", true, 1, 9), node("follower", true, 0, 5), both, 2},
		"the one that stays":         {node("follower", true, 0, 9), node("follower", true, 1, 5), []int32{2}, 2},
		"a leaving one that serves":  {node("follower", false, 0, 9), node("follower", true, 0, 5), []int32{1}, 2},
		"not the leader that died":   {node("leader", true, 0, 9), node("candidate", true, 0, 5), both, 2},
		"one whose broker is down":   {nil, node("follower", false, 0, 5), both, 2},
		"none that stops or is away": {stopping, nil, both, 0},
	} {
		if got := controller.Successor(0, both, c.remaining, func(int32) bool { return false }, map[int32]*announce.Announcement{1: c.one, 2: c.two}); got != c.want {
			t.Errorf("%s: node %d, want %d", name, got, c.want)
		}
	}
}

// replace replaces a node that lost its disk, and waits until the new one votes.
func replace(r *clustertest.Rig, by *clustertest.Member, id int32) {
	r.T.Helper()
	r.Stop(id)
	if err := os.RemoveAll(r.DataDir(id)); err != nil {
		r.T.Fatal(err)
	}
	r.Settle()
	if _, err := by.Cluster.RemoveNode(r.Ctx(), id, true); err != nil {
		r.T.Fatalf("replace node %d: %v", id, err)
	}
	awaitMember(r, by, id, "awaited")
	r.Start(id)
	awaitVotes(r, by, id)
}

// Majorities count the witness, and copies do not.
func TestReplaceBesideAWitness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		two := r.Members[2]
		refused := func(id int32, words string) {
			t.Helper()
			r.Until("the refusal "+words, func() bool {
				err := two.Cluster.CheckRemoval(id)
				return err != nil && strings.Contains(err.Error(), words)
			})
		}
		two.Broker.Set(announce.BrokerReport{})
		refused(1, "node 2 has no broker")
		two.Broker.Set(announce.BrokerReport{Up: true, Since: time.Now()})
		replace(r, two, 1)
		r.Stop(3)
		refused(1, "node 3 is unreachable")
	})
}

// An excused node may lack records that no log has any more.
func TestNoRemovalReliesOnAnExcusedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		r.Create(r.Members[1], "t", 3)
		two := r.Members[2]
		two.Applier.Edit(func() { two.Applier.Stuck = map[uint32]uint64{0: 0, 1: 0, 2: 0} })
		r.Excuse(2)
		r.Settle()
		if err := r.Members[1].Cluster.CheckRemoval(1); err == nil || !strings.Contains(err.Error(), "node 2 is excused") {
			t.Errorf("node 1 leaves: %v", err)
		}
	})
}

// A new witness votes when its log has caught up. A full node may take its place.
func TestReplaceTheWitness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		one := r.Members[1]
		replace(r, one, 3)
		if m := awaitMember(r, one, 3, "member"); !m.Witness {
			t.Errorf("the new node 3 is %+v", m)
		}
		r.Witness = 0
		replace(r, one, 3)
		r.Sees(one, "three brokers that lead", func(s *clientview.Published) bool {
			return len(s.View.Nodes) == 3 && !s.View.Witness && slices.Equal(s.Leaders, []int32{1, 2, 3})
		})
	})
}

// One other broker is the majority of them. Meanwhile there is one copy.
func TestRebuildBesideAWitness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true })
		one, two := r.Members[1], r.Members[2]
		topic := r.Create(one, "t", 3).ID
		one.Applier.Edit(func() { one.Applier.Proofs = proofsOf(0, 0) })
		quarantined := []apply.PartitionStatus{{Topic: "t", TopicID: topic, State: replicastate.Quarantined}}
		two.Applier.Edit(func() {
			two.Applier.Damage, two.Applier.Trouble[0] = []apply.Damage{{Topic: topic, Name: "t", Partitions: quarantined}}, quarantined
		})
		r.Reports(two, "that it waits for node 1 alone", func(s status.Cluster) bool {
			return len(s.Rebuilds) == 1 && s.Rebuilds[0].Reason == "node 1: partition 2: the node does not have this partition yet"
		})
		r.Reports(one, "one copy", func(s status.Cluster) bool {
			return slices.Contains(s.Problems(), "one copy: the broker of node 2 has no complete replica of 1 partitions")
		})
		one.Applier.Edit(func() { one.Applier.Proofs = proofsOf(0, 0, 0) })
		r.Until("the rebuild", func() bool { _, rebuilt := rebuildCalls(two.Applier); return slices.Equal(rebuilt, []bool{false}) })
	})
}

// The witness does not know whether a broker holds a batch, and is not asked.
func TestTruncationBesideAWitness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		tp, group, _ := refusedBatch(t, r, map[int32]string{1: apply.BatchRefused, 2: apply.BatchRefused})
		for _, m := range r.Members {
			r.HoldsPartition(m, group, tp, "the cut", func(p *fsm.Partition) bool { return p.NextOffset == 0 })
		}
	})
}

// raft.reap_after removes a silent witness, and a silent node beside a witness.
func TestReapWithAWitness(t *testing.T) {
	t.Parallel()
	for dead, again := range map[int32]string{2: "aside, run `lockstep members add 2 --address", 3: "members add 3 --witness --address"} {
		t.Run(again, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var said logLines
				r := clustertest.Witnessed(t, func(c *clustertest.Config) {
					c.Auto.ReapAfter, c.Logger = reapSoon, hclog.New(&hclog.LoggerOptions{Output: &said, Level: hclog.Warn})
				})
				r.Stop(dead)
				awaitMember(r, r.Members[1], dead, "gone")
				awaitLog(r, &said, "removing a member that has been unreachable", again)
			})
		})
	}
}
