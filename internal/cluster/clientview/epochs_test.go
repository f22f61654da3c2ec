package clientview_test

import (
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
)

func epochOf(m *clustertest.Member) int32 { return m.Cluster.View().Topics.Named("t").LeaderEpoch(0) }

func TestEpochRisesWithEveryLeaderAndNeverFalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		two := r.Members[2]
		r.LevelIs(two, fsm.FeatureLevel)
		r.Create(two, "t", 1)
		first := epochOf(two)

		r.Stop(1)
		r.Sees(two, "another leader", func(s *clientview.Published) bool { return clustertest.Leads(s, "t", 0) > 1 })
		second := epochOf(two)
		if first < 0 || second <= first {
			t.Errorf("the first leader has epoch %d, and the second %d", first, second)
		}

		r.Settle()
		if err := two.Cluster.DeleteTopic(r.Ctx(), two.Cluster.View().Topics.Named("t")); err != nil {
			t.Fatal(err)
		}
		r.Create(two, "t", 1) // in another Raft group, which has had fewer elections
		third := epochOf(two)
		if third <= second {
			t.Errorf("the deleted topic had epoch %d, and the new one has %d", second, third)
		}

		r.Stop(3)
		r.Settle()
		r.Stop(2)
		r.Start(2)
		two = r.Members[2]
		r.Start(3)
		r.Sees(two, "a leader", func(s *clientview.Published) bool { return clustertest.Leads(s, "t", 0) > 0 })
		if got := epochOf(two); got <= third {
			t.Errorf("after an election the epoch went from %d to %d", third, got)
		}
	})
}
