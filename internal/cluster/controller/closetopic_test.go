package controller_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
)

// One group rejects the first attempts to close a topic, as it does if a later round has overtaken them. The others report their
// log end offsets only once.
func TestFinalEndsSurviveAFailedAttempt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		leader := r.LeaderOf(fsm.CatalogGroup)
		r.LevelIs(leader, fsm.FeatureLevel)
		topic := r.Create(leader, "t", clustertest.Groups)
		r.Produce(leader, topic, 0, clustertest.Batch(-1, 0, "v"))

		later := leader.Node.Catalog().Log().Applied().Get() + 5
		r.Submit(leader.Node, 1, fsm.KindConfig, fsm.Config{CatalogIndex: later, Topic: topic.ID, Name: topic.Name})
		if err := leader.Cluster.DeleteTopic(r.Ctx(), topic); err != nil {
			t.Fatal(err)
		}

		var got []fsm.FinalEnds
		leader.Node.Catalog().Read(func(g *fsm.Group) { got = g.Catalog.FinalEnds() })
		if len(got) != 1 || !slices.Equal(got[0].Ends, []int64{1, 0, 0}) {
			t.Errorf("the catalog remembers %v", got)
		}
	})
}
