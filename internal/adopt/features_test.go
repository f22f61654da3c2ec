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

// Records with their broker's time can be adopted when every node's build can copy them.
func TestStampedRecordsWaitForEveryBuild(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		older := fsm.FeatureLevel // of node 3; only changed while that is stopped
		r := clustertest.NewRig(t, func(cfg *clustertest.Config) {
			if cfg.Self == 3 {
				cfg.UnknownLevels = older
			}
		})
		r.Start(1, 2, 3)
		one := r.Members[1]
		r.Until("all nodes are heard of", func() bool { return len(one.Cluster.Announcements()) == 3 })
		stamped := &foreigntopics.Content{LogAppendTime: true}
		if err := one.Cluster.CheckTopicKnown(r.Ctx(), stamped, nil); !errors.Is(err, adopt.ErrNotAdoptable) {
			t.Errorf("beside an older build: %v", err)
		}
		r.Stop(3)
		older = 0
		r.Start(3)
		for _, m := range r.Members {
			r.LevelIs(m, fsm.FeatureLevel)
		}
		if err := one.Cluster.CheckTopicKnown(r.Ctx(), stamped, nil); err != nil {
			t.Errorf("after the upgrade: %v", err)
		}
	})
}
