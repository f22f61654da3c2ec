package controller_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

const reapSoon = 5 * time.Second

// With raft.reap_after a silent member is removed, and an operator is told how to let it in
// again.
func TestSilentMemberIsRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var said logLines
		r := clustertest.Running(t, func(cfg *clustertest.Config) {
			cfg.Auto.ReapAfter, cfg.Logger = reapSoon, hclog.New(&hclog.LoggerOptions{Output: &said, Level: hclog.Warn})
		})
		r.Stop(3)
		awaitMember(r, r.Members[1], 3, "gone")
		if !said.Has("removing a member that has been unreachable", "node=3", "silent=", "members add 3") {
			t.Error("nobody was told")
		}
		r.Sees(r.Members[1], "two nodes", func(s *clientview.Published) bool { return len(s.View.Nodes) == 2 })
	})
}

// A silent member is not removed while that would leave the others without a healthy majority.
func TestNobodyIsReapedFromAMinority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var said logLines
		r := clustertest.Running(t, func(cfg *clustertest.Config) {
			cfg.Auto.ReapAfter, cfg.Logger = reapSoon, hclog.New(&hclog.LoggerOptions{Output: &said, Level: hclog.Warn})
		})
		r.Members[2].Broker.Set(announce.BrokerReport{})
		r.Stop(3)
		awaitLog(r, &said, "cannot remove an unreachable member yet", "node 2 has no broker")
		awaitMember(r, r.Members[1], 3, "member")
		r.Members[2].Broker.Set(announce.BrokerReport{Up: true, Since: time.Now()})
		awaitMember(r, r.Members[1], 3, "gone")
	})
}

// Without raft.reap_after silent members stay.
func TestSilentMembersStayByDefault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		never := controller.NewReaper(0)
		r := clustertest.Running(t, nil)
		one := r.Members[1].Cluster
		r.Stop(3)
		awaitDown(r, r.Members[1], 3)
		never.SetSilence(3, 1000*time.Hour)
		one.Reap(r.Ctx(), never)
		awaitMember(r, r.Members[1], 3, "member")
		// With a limit, the same call removes the member once it has been silent for long enough.
		soon := controller.NewReaper(time.Hour)
		soon.SetSilence(3, 59*time.Minute)
		one.Reap(r.Ctx(), soon)
		awaitMember(r, r.Members[1], 3, "member")
		r.Start(3)
		r.Sees(r.Members[1], "node 3", func(*clientview.Published) bool { announced := one.Announcements(); return announced[3] != nil })
		one.Reap(r.Ctx(), soon)
		if soon.Silence(3) != 0 {
			t.Errorf("a node that came back has been silent for %s", soon.Silence(3))
		}
		r.Stop(3)
		awaitDown(r, r.Members[1], 3)
		awaitDown(r, r.Members[2], 3)
		r.Settle()
		soon.SetSilence(3, 2*time.Hour)
		one.Reap(r.Ctx(), soon)
		if _, nodes := r.Members[1].Node.CatalogNodes(); nodes[3].State == fsm.NodeMember {
			t.Error("node 3 stays")
		}
	})
}

// A node that another one hears is not silent, even if the catalog's leader does not hear it.
func TestHeardByAnotherNodeIsNotSilent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		one := r.Members[1].Cluster
		announced := one.Announcements()
		delete(announced, 3)
		if heard := controller.HeardBySome(announced); announced[2] == nil || !heard[3] || heard[4] {
			t.Errorf("node 2 is heard, %t, and heard are %v", announced[2] != nil, heard)
		}
	})
}

// The silent member's broker may have the only copy of something. So the member stays until the
// others have everything, and none of their partitions is in trouble.
func TestNobodyIsReapedWhoMayHaveTheOnlyCopy(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		begin, end func(r *clustertest.Rig)
		why        string
	}{
		"another one is attaching": {
			func(r *clustertest.Rig) {
				r.Members[2].Applier.Edit(func() {
					r.Members[2].Applier.Trouble[1] = []apply.PartitionStatus{{Topic: "t", Partition: 4, State: replicastate.Connecting}}
				})
			},
			func(r *clustertest.Rig) { r.Members[2].Applier.Edit(func() { clear(r.Members[2].Applier.Trouble) }) },
			"t/4 is attaching on node 2",
		},
		"another one has not come so far": {
			func(r *clustertest.Rig) {
				r.Members[2].Applier.Edit(func() { r.Members[2].Applier.Stuck = map[uint32]uint64{1: 0} })
			},
			func(r *clustertest.Rig) { r.Members[2].Applier.Edit(func() { r.Members[2].Applier.Stuck = nil }) },
			"the broker of node 2 has not caught up with Raft group 1",
		},
		"this one refuses something": {
			func(r *clustertest.Rig) {
				r.Members[1].Applier.Edit(func() {
					r.Members[1].Applier.Refused.BatchIs = apply.BatchUnknown
					r.Members[1].Applier.Refused.Refused = []apply.Refusal{{Group: 1, Topic: "t", TP: fsm.TP{Partition: 5}, Index: 1}}
				})
			},
			func(r *clustertest.Rig) {
				r.Members[1].Applier.Edit(func() { r.Members[1].Applier.Refused.Refused = nil })
			},
			"t/5 is refused on node 1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var said logLines
				r := clustertest.Running(t, func(cfg *clustertest.Config) {
					cfg.Auto.ReapAfter, cfg.Logger = reapSoon, hclog.New(&hclog.LoggerOptions{Output: &said, Level: hclog.Warn})
				})
				r.Create(r.Members[1], "filler", 3)
				c.begin(r)
				r.Stop(3)
				awaitLog(r, &said, "cannot remove an unreachable member yet", "node=3", c.why, "check its broker", "members remove 3")
				awaitMember(r, r.Members[1], 3, "member")
				c.end(r)
				awaitMember(r, r.Members[1], 3, "gone")
			})
		})
	}
}

// A dead leader may have acknowledged a batch that only its broker has. That batch is not
// truncated until an operator removes the node, and the operator is warned.
func TestAcknowledgedByTheDeadIsNotTruncated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var said logLines
		r := clustertest.Running(t, func(cfg *clustertest.Config) {
			cfg.Auto.ReapAfter, cfg.Logger = reapSoon, hclog.New(&hclog.LoggerOptions{Output: &said, Level: hclog.Warn})
		})
		tp, group, index := refusedBatch(t, r, nil)
		if err := r.LeaderOf(group).Cluster.Transfer(r.Ctx(), group, 3); err != nil {
			t.Fatal(err)
		}
		r.Stop(3)
		for _, m := range r.Members {
			setBatchStatus(m, group, apply.Batch{TP: tp, Index: index}, apply.BatchRefused)
			m.Applier.Edit(func() {
				m.Applier.Trouble[group] = []apply.PartitionStatus{{Topic: "t", TopicID: tp.Topic, State: replicastate.Refused}}
			})
		}
		awaitLog(r, &said, "cannot remove an unreachable member yet", "node=3", "t/0 is refused")
		for id, m := range r.Members {
			m.Node.Group(group).Read(func(g *fsm.Group) {
				if g.Partitions[tp].NextOffset != 1 {
					t.Errorf("cut on node %d", id)
				}
			})
		}
		warnings, err := r.Members[2].Cluster.RemoveNode(r.Ctx(), 3, false)
		if err != nil {
			t.Fatal(err)
		}
		if len(warnings) != 1 || !strings.Contains(warnings[0], "t/0") {
			t.Errorf("the operator is told %q", warnings)
		}
		awaitLog(r, &said, "batches that other brokers refuse", "node=3", "t/0")
		r.HoldsPartition(r.Members[1], group, tp, "the cut", func(p *fsm.Partition) bool { return p.NextOffset == 0 })
	})
}
