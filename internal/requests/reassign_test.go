package requests_test

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

func TestReassignmentChangesOnlyWhatIsShown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m := r.Members[2]
		r.LevelIs(m, fsm.FeatureLevel)
		if err := m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "t", Partitions: 6, Replicas: 2}); err != nil {
			t.Fatal(err)
		}

		r.Stop(3)
		r.Sees(m, "two copies of every partition", func(s *clientview.Published) bool {
			return !slices.ContainsFunc(s.View.Topics.Named("t").Partitions, func(p proxy.Partition) bool {
				inSync, _ := p.Copies()
				return inSync != 2 || p.Leader < 0 || p.Leader == 3
			})
		})

		for _, step := range []struct{ factor, required int }{{1, 2}, {3, 3}} {
			if err := m.Cluster.ReassignTopic(r.Ctx(), m.Cluster.View().Topics.Named("t"), int32(step.factor)); err != nil {
				t.Fatal(err)
			}

			for _, p := range m.Cluster.View().Topics.Named("t").Partitions {
				shown, _ := p.AsShown()
				if inSync, required := p.Copies(); len(shown) != step.factor || len(p.Replicas) != 3 || inSync != 2 || required != step.required {
					t.Errorf("%+v: %v are shown of %+v", step, shown, p)
				}
			}
		}
	})
}

func TestConfigsKeepTheNamesThatTheyWereSetWith(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m := r.Members[1]
		config := map[string]string{"message.timestamp.difference.max.ms": "5"}
		if err := m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "t", Partitions: 1, Config: config}); err != nil {
			t.Fatal(err)
		}
		if got := m.Cluster.View().Topics.Named("t").Config; !maps.Equal(got, config) {
			t.Errorf("the topic has %v", got)
		}
	})
}
