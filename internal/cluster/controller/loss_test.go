package controller_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// A node whose replica lacks acknowledged records lets the other broker go only after an operator has
// named them, and that is refused while the other node is up.
func TestAcknowledgedRecordsAreGivenUpOnlyByName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		group := clustertest.TopicGroup(topic, 0)
		r.Produce(r.LeaderOf(group), topic, 0, clustertest.Batch(-1, -1, "acknowledged"))
		one := r.Members[1]
		r.HoldsPartition(one, group, fsm.TP{Topic: topic.ID}, "the record", func(p *fsm.Partition) bool { return p.NextOffset == 1 })
		r.LevelIs(one, fsm.FeatureLevel)
		one.Applier.Edit(func() {
			one.Applier.Unready[fsm.TP{Topic: topic.ID}] = true
			one.Applier.Trouble[group] = []apply.PartitionStatus{{Topic: "t", TopicID: topic.ID, State: replicastate.Quarantined,
				Salvage: &apply.Salvage{Resumes: -1}}}
		})
		refused := func(why string, order func() error) {
			t.Helper()
			r.Until("a refusal that says "+why, func() bool {
				err := order()
				if err == nil {
					t.Fatalf("taken, although %s", why)
				}
				return strings.Contains(err.Error(), why)
			})
		}
		accept := func() error { return one.Cluster.AcceptLoss(r.Ctx(), "t", 0, 0, 1) }
		refused("node 2 is up", accept)

		r.Sees(one, "node 2 as the leader", func(s *clientview.Published) bool { return s.Leaders[group] == 2 })
		r.Stop(2)
		r.Until("node 1 leads alone", func() bool {
			known := one.Cluster.Known()
			return known[2] == nil && known[1] != nil && known[1].Groups[group].Leading
		})
		excuse := func() error { _, err := one.Cluster.Excuse(r.Ctx(), 2); return err }
		replace := func() error { _, err := one.Cluster.RemoveNode(r.Ctx(), 2, true); return err }
		refused("accept-loss", excuse)
		refused("accept-loss", replace)
		refused("different offsets", func() error { return one.Cluster.AcceptLoss(r.Ctx(), "t", 0, 0, 0) })
		r.Until("the loss is accepted", func() bool { return accept() == nil })
		r.Until("the excuse", func() bool { return excuse() == nil })
		r.Until("the replacement", func() bool { return replace() == nil })

		one.Applier.Edit(func() { clear(one.Applier.Unready); clear(one.Applier.Trouble) })
		r.Holds(one, fsm.CatalogGroup, "the end of the loss", func(g *fsm.Group) bool { return g.Catalog.Topics[topic.ID].Losses == nil })
	})
}
