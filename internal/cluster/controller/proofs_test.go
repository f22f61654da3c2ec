package controller_test

import (
	"os"
	"testing"
	"testing/synctest"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/testkit/clustertest"
)

// A learner is not among the voters, so one complete copy of their two is no majority.
func TestLearnerNeedsAMajorityToRebuild(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true })
		topic := r.Create(r.Members[1], "t", 1).ID
		one, two := r.Members[1].Applier, r.Members[2].Applier
		one.Edit(func() { one.Proofs = proofsOf(0) })
		two.Edit(func() { two.Proofs = []repair.PartitionProof{{Reason: "quarantined corrupt"}} })
		r.Stop(3)
		if err := os.RemoveAll(r.DataDir(3)); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Members[2].Cluster.RemoveNode(r.Ctx(), 3, true); err != nil {
			t.Fatal(err)
		}
		awaitMember(r, r.Members[1], 3, "awaited")
		m := r.Join(3, r.NewNode(3))
		m.Applier.Edit(func() { m.Applier.Stuck = map[uint32]uint64{0: 1} }) // it stays a learner
		m.Cluster.Open()
		if err := m.Node.Open(); err != nil {
			t.Fatal(err)
		}
		r.Until("node 3 is a learner", func() bool {
			return len(m.Node.Catalog().Servers()) == 3 && len(m.Node.Catalog().Voters()) == 2
		})
		m.Applier.Edit(func() {
			m.Applier.Damage = []apply.Damage{{Topic: topic, Name: "t", Partitions: []apply.PartitionStatus{{Topic: "t", TopicID: topic}}}}
		})
		awaitStage(r, m, announce.StageFrozen)
		if _, rebuilt := rebuildCalls(m.Applier); len(rebuilt) > 0 {
			t.Error("the copy was destroyed")
		}
	})
}

// Two replicas that are outdated, each in another partition, do not wait for each other.
func TestOutdatedReplicasAreRebuilt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, _ uint64) {
			two, three := r.Members[2].Applier, r.Members[3].Applier
			two.Edit(func() {
				two.Proofs[1] = repair.PartitionProof{Partition: 1, Reason: "quarantined outdated", Dispensable: true}
			})
			three.Edit(func() { three.Replica.Dispensable = []int32{0} })
		})
		r.Until("the rebuild", func() bool { _, rebuilt := rebuildCalls(r.Members[3].Applier); return len(rebuilt) > 0 })
	})
}

// A node whose broker is down does not respond. A rebuild that does not need it does not wait.
func TestRebuildDoesNotWaitForMoreThanItNeeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, _ uint64) {
			two, three := r.Members[2].Applier, r.Members[3].Applier
			two.Edit(func() { two.Replica.Silent = true })
			three.Edit(func() { three.Replica.Dispensable = []int32{0, 1, 2} })
		})
		r.Until("the rebuild", func() bool { _, rebuilt := rebuildCalls(r.Members[3].Applier); return len(rebuilt) > 0 })
	})
}

// A replica that is gone leaves its quarantine while its rebuild still waits. That attempt ends with
// its lock, so that the next damage begins with the lock again.
func TestReplicaThatIsGoneNeedsNoRebuild(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := damagedRig(t, func(c *clustertest.Config) { c.Auto.AutoRebuild = true }, func(r *clustertest.Rig, _ uint64) {
			two := r.Members[2].Applier
			two.Edit(func() { two.Replica.Silent = true })
		})
		m, two := r.Members[3], r.Members[2].Applier
		r.Until("the question", func() bool { asked, _ := rebuildCalls(two); return asked > 0 })
		r.Holds(m, 0, "the lock", lockOf(topic, 3))
		damage := m.Applier.Damaged()
		m.Applier.Edit(func() { m.Applier.Replica.Gone = true })
		r.Holds(m, 0, "no lock", lockOf(topic, 0))
		if _, rebuilt := rebuildCalls(m.Applier); len(rebuilt) > 0 {
			t.Fatal("the topic was deleted")
		}
		two.Edit(func() { two.Replica.Silent = false })
		m.Applier.Edit(func() { m.Applier.Replica.Gone, m.Applier.Damage = false, damage })
		r.Until("the next rebuild", func() bool { _, rebuilt := rebuildCalls(m.Applier); return len(rebuilt) > 0 })
	})
}
