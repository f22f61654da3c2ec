package controller_test

import (
	"os"
	"testing"

	"lockstep/internal/apply"
	"lockstep/internal/monitor"
	"lockstep/internal/repair"
	"lockstep/internal/testkit/clustertest"
)

// A learner is not among the voters, so one complete copy of their two is no majority.
func TestLearnerNeedsAMajorityToRebuild(t *testing.T) {
	t.Parallel()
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
	awaitStage(r, m, monitor.StageFrozen)
	if _, rebuilt := rebuildCalls(m.Applier); len(rebuilt) > 0 {
		t.Error("the copy was destroyed")
	}
}
