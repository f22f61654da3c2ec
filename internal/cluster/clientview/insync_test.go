package clientview_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/internal/cluster/clientview"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// The witness stands in only for a broker that the Raft logs keep the partition's records for.
func TestWitnessCountsOnlyWithASecondBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		one, two := r.Members[1], r.Members[2]
		topic := r.Create(one, "t", 2)
		inSync := func(what string, want ...int) {
			t.Helper()
			r.Sees(one, what, func(s *clientview.Published) bool {
				var got []int
				for _, p := range s.View.Topics.Named("t").Partitions {
					n, all := p.Copies()
					if all < 2 {
						t.Errorf("%s: min.insync.replicas falls to %d", what, all)
					}
					got = append(got, n)
				}
				return slices.Equal(got, want)
			})
		}
		inSync("all is well", 3, 3)
		for _, state := range []replicastate.State{replicastate.Quarantined, replicastate.Copying} {
			group := clustertest.TopicGroup(topic, 0)
			two.Applier.Edit(func() {
				two.Applier.Trouble[group] = []apply.PartitionStatus{{Topic: "t", TopicID: topic.ID, State: state}}
			})
			inSync(string(state), 1, 3)
			two.Applier.Edit(func() { delete(two.Applier.Trouble, group) })
			inSync("mended", 3, 3)
		}
		r.Stop(2)
		inSync("node 2 away", 2, 2)
		r.Settle()
		if _, err := one.Cluster.RemoveNode(r.Ctx(), 2, true); err != nil {
			t.Fatal(err)
		}
		r.Sees(one, "an awaited node", func(s *clientview.Published) bool { return len(s.View.Nodes[1].Listeners) == 0 })
		inSync("node 2 awaited", 1, 1)
		if p := one.Cluster.View().Topics.Named("t").Partitions[0]; len(p.Replicas) != 2 {
			t.Errorf("the awaited node is no replica: %+v", p)
		}
	})
}
