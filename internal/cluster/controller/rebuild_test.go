package controller_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/testkit/clustertest"
)

func lockOf(topic uint64, node int32) func(*fsm.Group) bool {
	return func(g *fsm.Group) bool { return g.Catalog.Rebuilds[topic] == node }
}

// A node takes the lock before it asks the others, and holds it until its copy is complete.
func TestRebuild(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, topic uint64) {
			a := r.Members[3].Applier
			tp := fsm.TP{Topic: topic}
			a.Edit(func() {
				a.OnRebuild = func(uint64) error {
					a.Damage = nil
					a.Unready[tp] = true // it is being copied
					return nil
				}
			})
		})
		m := r.Members[3]
		awaitStage(r, m, announce.StageCopying)
		r.Holds(r.Members[1], 0, "the lock", lockOf(topic, 3))
		for id := int32(1); id <= 2; id++ {
			if asked, rebuilt := rebuildCalls(r.Members[id].Applier); asked == 0 || len(rebuilt) > 0 {
				t.Errorf("node %d was asked %d times, and rebuilt %v", id, asked, rebuilt)
			}
		}
		if _, rebuilt := rebuildCalls(m.Applier); len(rebuilt) != 1 || rebuilt[0] {
			t.Errorf("rebuilt %v", rebuilt)
		}
		m.Applier.Edit(func() { clear(m.Applier.Unready) })
		r.Holds(r.Members[1], 0, "no lock", lockOf(topic, 0))
		r.Reports(m, "no rebuild", func(s status.Cluster) bool { return len(s.Rebuilds) == 0 })
	})
}

// No copy is deleted unless a majority of the others is complete.
func TestRebuildNeedsTheOthers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		spoil func(r *clustertest.Rig)
		stage string
		words string
	}{
		"one quarantines": {func(r *clustertest.Rig) {
			r.Members[2].Applier.Proofs[1] = repair.PartitionProof{Partition: 1, Reason: "quarantined corrupt"}
		},
			announce.StageFrozen, "node 2: partition 1: its replica is not complete: quarantined corrupt"},
		"one is behind":         {func(r *clustertest.Rig) { r.Members[1].Applier.Proofs[0].Verified = -1 }, announce.StageVerifying, "node 1: partition 0: scrubbed up to offset -1 of 0"},
		"one lacks a partition": {func(r *clustertest.Rig) { r.Members[1].Applier.Proofs = proofsOf(0, 0) }, announce.StageVerifying, "node 1: partition 2: the node does not have this partition yet"},
		"one is away":           {func(r *clustertest.Rig) { r.Stop(2) }, announce.StageVerifying, "node 2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r, topic := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, _ uint64) { c.spoil(r) })
				m := r.Members[3]
				r.Reports(m, name, func(s status.Cluster) bool {
					return len(s.Rebuilds) == 1 && s.Rebuilds[0].Stage == c.stage && strings.Contains(s.Rebuilds[0].Reason, c.words)
				})
				r.Holds(m, 0, "the lock was given back", lockOf(topic, 0))
				if _, rebuilt := rebuildCalls(m.Applier); len(rebuilt) > 0 {
					t.Fatalf("the copy was destroyed: %v", rebuilt)
				}
				if name == "one is away" {
					return
				}
				// With force one complete copy is enough.
				if err := m.Cluster.Rebuild("t", rebuild.Options{Force: true}); err != nil {
					t.Fatal(err)
				}
				r.Reports(m, "the rebuild by force", func(status.Cluster) bool {
					_, rebuilt := rebuildCalls(m.Applier)
					return len(rebuilt) == 1 && rebuilt[0]
				})
			})
		})
	}
}

// A node rebuilds the partitions that it holds, and does not wait for the others.
func TestRebuildWithPlacements(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild, c.Auto.ReplicationFactor = true, 1 }, func(r *clustertest.Rig, topic uint64) {
			moveGroup(r, r.Members[2], 1, 2)
			m := r.Members[3]
			r.Until("node 3 has left group 1", func() bool { return m.Cluster.Away(m.Node.Group(1)) })
			m.Applier.Edit(func() {
				m.Applier.Unready[fsm.TP{Topic: topic, Partition: 1}] = true
				m.Applier.OnRebuild = func(uint64) error { m.Applier.Damage = nil; return nil }
			})
		})
		m := r.Members[3]
		r.Until("the rebuild", func() bool { _, rebuilt := rebuildCalls(m.Applier); return len(rebuilt) > 0 })
		r.Holds(r.LeaderOf(0), 0, "no lock", lockOf(topic, 0)) // a follower may not have seen it yet
		r.Reports(m, "no rebuild", func(s status.Cluster) bool { return len(s.Rebuilds) == 0 })
	})
}

// If a group is placed on one node, the operator hears that there is no other copy.
func TestRebuildOfTheOnlyPlacedCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild, c.Auto.ReplicationFactor = true, 1 },
			func(r *clustertest.Rig, _ uint64) { moveGroup(r, r.Members[3], 1, 3) })
		if s := awaitStage(r, r.Members[3], announce.StageFrozen); !strings.Contains(s.Reason, "only copy") {
			t.Errorf("%+v", s)
		}
		if _, rebuilt := rebuildCalls(r.Members[3].Applier); len(rebuilt) > 0 {
			t.Error("it was given up")
		}
	})
}

// Two nodes with bad copies never rebuild at the same time.
func TestOneRebuildAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, topic uint64) {
			r.Submit(r.Members[2].Node, 0, fsm.KindTakeRebuild, fsm.TakeRebuild{Topic: topic, Node: 2})
		})
		// Node 2 keeps the lock: its topic stays damaged, and all of its rebuilds fail.
		two := r.Members[2].Applier
		two.Edit(func() {
			two.Damage = []apply.Damage{{Topic: topic, Name: "t", Begun: true}}
			two.OnRebuild = func(uint64) error { return errors.New("broker is down") }
		})
		m := r.Members[3]
		r.Submit(r.Members[2].Node, 0, fsm.KindTakeRebuild, fsm.TakeRebuild{Topic: topic, Node: 2})
		if s := awaitStage(r, m, announce.StageLock); !strings.Contains(s.Reason, "node 2") {
			t.Errorf("%+v", s)
		}
		if _, rebuilt := rebuildCalls(m.Applier); len(rebuilt) > 0 {
			t.Fatal("rebuilt without the lock")
		}
		two.Edit(func() { two.OnRebuild = nil })
		r.Reports(m, "its own turn", func(status.Cluster) bool { _, rebuilt := rebuildCalls(m.Applier); return len(rebuilt) == 1 })
	})
}

// The lock of a dead node is only broken by force, that of a live node never.
func TestRebuildLockOfADeadNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, topic uint64) {
			r.Submit(r.Members[2].Node, 0, fsm.KindTakeRebuild, fsm.TakeRebuild{Topic: topic, Node: 2})
			two := r.Members[2].Applier
			two.Edit(func() {
				two.Damage = []apply.Damage{{Topic: topic, Name: "t", Begun: true}}
				two.OnRebuild = func(uint64) error { return errors.New("broker is down") }
			})
		})
		m := r.Members[3]
		awaitStage(r, m, announce.StageLock)
		if err := m.Cluster.Rebuild("t", rebuild.Options{Force: true}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			<-time.After(controller.RebuildEvery)
		}
		r.Holds(m, 0, "the lock of a node that lives", lockOf(topic, 2))
		if _, rebuilt := rebuildCalls(m.Applier); len(rebuilt) > 0 {
			t.Fatal("a living node's lease was broken")
		}
		r.Stop(2)
		r.Reports(m, "the rebuild", func(status.Cluster) bool { _, rebuilt := rebuildCalls(m.Applier); return len(rebuilt) == 1 })
	})
}

// A node that died during a rebuild goes on. It still has the lock, and if its old copy is
// deleted, it need not ask the others.
func TestRebuildGoesOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := damagedRig(t, nil, func(r *clustertest.Rig, topic uint64) { // no rebuild without a request
			r.Submit(r.Members[3].Node, 0, fsm.KindTakeRebuild, fsm.TakeRebuild{Topic: topic, Node: 3})
			for _, m := range r.Members {
				m.Applier.Edit(func() { m.Applier.Proofs = nil })
			}
		})
		m := r.Members[3]
		m.Applier.Edit(func() { m.Applier.Damage[0].Begun = true })
		r.Reports(m, "the rebuild", func(status.Cluster) bool { _, rebuilt := rebuildCalls(m.Applier); return len(rebuilt) == 1 })
		r.Holds(m, 0, "no lock", lockOf(topic, 0))
	})
}

// Without recovery.rebuild: auto an operator must request the rebuild.
func TestRebuildByOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := damagedRig(t, nil, nil)
		m := r.Members[3]
		awaitStage(r, m, announce.StageRequest)
		if err := r.Members[1].Cluster.Rebuild("t", rebuild.Options{}); !errors.Is(err, controller.ErrNoDamage) {
			t.Errorf("a node with nothing to rebuild: %v", err)
		}
		if _, rebuilt := rebuildCalls(m.Applier); len(rebuilt) > 0 {
			t.Fatal("rebuilt without an order")
		}
		if err := m.Cluster.Rebuild("t", rebuild.Options{}); err != nil {
			t.Fatal(err)
		}
		r.Reports(m, "the rebuild", func(s status.Cluster) bool {
			_, rebuilt := rebuildCalls(m.Applier)
			return len(rebuilt) == 1 && len(s.Rebuilds) == 0
		})
	})
}

// A topic that Lockstep did not write is not deleted, and the lock is released.
func TestRebuildLeavesOthersTopics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, _ uint64) {
			r.Members[3].Applier.OnRebuild = func(uint64) error { return topics.ErrNotOurs }
		})
		awaitStage(r, r.Members[3], announce.StageFrozen)
		r.Holds(r.Members[3], 0, "no lock", lockOf(topic, 0))
	})
}

func TestRefusedByAllIsTruncated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		tp, group, _ := refusedBatch(t, r, map[int32]string{1: apply.BatchRefused, 2: apply.BatchRefused, 3: apply.BatchRefused})
		for _, m := range r.Members {
			r.HoldsPartition(m, group, tp, "the cut", func(p *fsm.Partition) bool { return p.NextOffset == 0 })
			m.Applier.Mu.Lock()
			if m.Applier.Refused.Pledges == 0 || len(m.Applier.Refused.Guilty) > 0 {
				t.Errorf("node %d pledged %d times, quarantined %v", m.ID, m.Applier.Refused.Pledges, m.Applier.Refused.Guilty)
			}
			m.Applier.Mu.Unlock()
		}
	})
}

// The refusal may be older than the repair of its cause, so the quarantine waits for the lane's next attempt.
func TestBrokerThatAloneRefusesACertainBatchIsQuarantinedAfterARetry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		refusedBatch(t, r, map[int32]string{1: apply.BatchRefused, 2: apply.BatchPresent, 3: apply.BatchPresent})
		a := r.Members[1].Applier
		a.Edit(func() { a.Refused.Refused[0].Certain = true })
		quarantined := func() bool {
			a.Mu.Lock()
			defer a.Mu.Unlock()
			return len(a.Refused.Guilty) > 0
		}

		<-time.After(6 * time.Second)
		if quarantined() {
			t.Fatal("the replica was quarantined before a retry")
		}
		r.Until("the quarantine", quarantined)
	})
}

// If another broker holds the refused batch, the refusing node is at fault. If one node cannot
// say, or gives no truncation vote, nothing is truncated.
func TestRefusedBySomeIsNotTruncated(t *testing.T) {
	t.Parallel()
	all := map[int32]string{1: apply.BatchRefused, 2: apply.BatchRefused, 3: apply.BatchRefused}
	with := func(id int32, s string) map[int32]string {
		m := map[int32]string{id: s}
		for o, v := range all {
			if o != id {
				m[o] = v
			}
		}
		return m
	}
	settled := func() { // several rounds of every node's loop
		for range 3 {
			<-time.After(controller.RefusalsEvery)
		}
	}
	stays := func(t *testing.T, r *clustertest.Rig, tp fsm.TP, group uint32) {
		t.Helper()
		for _, m := range r.Members {
			m.Node.Group(group).Read(func(g *fsm.Group) {
				if g.Partitions[tp].NextOffset != 1 {
					t.Errorf("node %d: cut", m.ID)
				}
			})
		}
	}
	t.Run("one holds it", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.Running(t, nil)
			tp, group, _ := refusedBatch(t, r, with(2, apply.BatchPresent))
			for _, id := range []int32{1, 3} {
				a := r.Members[id].Applier
				r.Reports(r.Members[id], "its own fault", func(status.Cluster) bool {
					a.Mu.Lock()
					defer a.Mu.Unlock()
					return len(a.Refused.Guilty) == 1 && strings.Contains(a.Refused.Guilty[0], "the broker of node 2 holds it")
				})
			}
			stays(t, r, tp, group)
		})
	})
	t.Run("one holds it, the others fail without a reason", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.Running(t, nil)
			tp, group, _ := refusedBatchWith(t, r, -1, with(2, apply.BatchPresent))
			settled()
			for id, m := range r.Members {
				m.Applier.Edit(func() {
					if len(m.Applier.Refused.Guilty) > 0 {
						t.Errorf("node %d gives up its copy: %v", id, m.Applier.Refused.Guilty)
					}
				})
			}
			stays(t, r, tp, group)
		})
	})
	t.Run("one cannot say", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.Running(t, nil)
			tp, group, _ := refusedBatch(t, r, with(2, apply.BatchUnknown))
			settled()
			stays(t, r, tp, group)
			for _, id := range []int32{1, 3} {
				a := r.Members[id].Applier
				a.Mu.Lock()
				if len(a.Refused.Guilty) > 0 {
					t.Errorf("node %d: quarantined though nobody holds it", id)
				}
				a.Mu.Unlock()
			}
		})
	})
	t.Run("one does not pledge", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.Running(t, nil)
			r.Members[2].Applier.Edit(func() { r.Members[2].Applier.Refused.NoTruncationVote = true })
			tp, group, _ := refusedBatch(t, r, all)
			lead := r.LeaderOf(group).Applier
			r.Reports(r.LeaderOf(group), "pledges given back", func(status.Cluster) bool { lead.Mu.Lock(); defer lead.Mu.Unlock(); return lead.Refused.Released > 1 })
			stays(t, r, tp, group)
		})
	})
}

// A single node keeps the only copy.
func TestRebuildOfTheOnlyCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true })
		delete(r.Peers, 2)
		delete(r.Peers, 3)
		r.Start(1)
		m := r.Members[1]
		r.Sees(m, "a catalog", func(s *clientview.Published) bool { return s.View.CatalogReady })
		topic := r.Create(m, "t", 1).ID
		m.Applier.Edit(func() {
			m.Applier.Damage = []apply.Damage{{Topic: topic, Name: "t", Partitions: []apply.PartitionStatus{{Topic: "t", TopicID: topic}}}}
		})
		if s := awaitStage(r, m, announce.StageRequest); !strings.Contains(s.Reason, "run lockstep rebuild t, which serves") {
			t.Errorf("%+v", s)
		}
		if err := m.Cluster.Rebuild("t", rebuild.Options{Force: true}); err == nil {
			t.Error("a request to copy the topic from a peer was accepted")
		}
		if _, rebuilt := rebuildCalls(m.Applier); len(rebuilt) > 0 {
			t.Error("it was given up")
		}
	})
}
