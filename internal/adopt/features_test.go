package adopt_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/testkit/clustertest"
)

// A log with the offset gaps of lockstep leave can be adopted when every node's build can copy it.
func TestGapsWaitForEveryBuild(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		older := fsm.FeatureLevel - fsm.AdoptedGapsLevel + 1 // of node 3; only changed while that is stopped
		r := clustertest.NewRig(t, func(cfg *clustertest.Config) {
			if cfg.Self == 3 {
				cfg.UnknownLevels = older
			}
		})
		r.Start(1, 2, 3)
		one := r.Members[1]
		r.Until("all nodes are heard of", func() bool { return len(one.Cluster.Announcements()) == 3 })
		withGaps := &foreigntopics.Content{Partitions: []fsm.AdoptedPartition{{End: 5, GapsEnd: 3}}}
		if err := one.Cluster.CheckTopicKnown(r.Ctx(), withGaps, nil); !errors.Is(err, adopt.ErrNotAdoptable) {
			t.Errorf("beside an older build: %v", err)
		}
		r.Stop(3)
		older = 0
		r.Start(3)
		for _, m := range r.Members {
			r.LevelIs(m, fsm.FeatureLevel)
		}
		if err := one.Cluster.CheckTopicKnown(r.Ctx(), withGaps, nil); err != nil {
			t.Errorf("after the upgrade: %v", err)
		}
	})
}
