package controller_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// A new cluster gets the newest feature level by itself, and keeps its topic ids when all nodes
// restart.
func TestANewClusterHasTheNewestFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		var seed fsm.TopicSeed
		for _, m := range r.Members {
			r.LevelIs(m, fsm.FeatureLevel)
			m.Node.Catalog().Read(func(g *fsm.Group) {
				if seed == 0 {
					seed = g.Catalog.TopicSeed
				}
				if g.Catalog.TopicSeed != seed || seed == 0 {
					t.Errorf("node %d has the seed %x, another one %x", m.ID, g.Catalog.TopicSeed, seed)
				}
			})
			if got := m.Cluster.Status().FeatureLevel; got != fsm.FeatureLevel {
				t.Errorf("node %d reports feature level %d", m.ID, got)
			}
		}
		r.Stop(1, 2, 3)
		r.Start(1, 2, 3)
		r.Holds(r.Members[2], fsm.CatalogGroup, "the same seed", func(g *fsm.Group) bool { return g.Catalog.TopicSeed == seed })
	})
}

// The feature level does not rise while a node has an older build, nor while that node is down.
// It rises after the upgrade.
func TestMixedBuildsKeepTheFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		older := fsm.FeatureLevel // of node 3; only changed while that is stopped
		r := clustertest.NewRig(t, func(cfg *clustertest.Config) {
			if cfg.Self == 3 {
				cfg.UnknownLevels = older
			}
		})
		r.Start(1, 2, 3)
		stays := func(why string) {
			t.Helper()
			for _, m := range r.Members {
				_, nodes := m.Node.CatalogNodes()
				announced := m.Cluster.Announcements()
				if level, said := monitor.CommonFeatureLevel(m.Node, nodes, announced); level != 0 || !strings.Contains(said, why) {
					t.Errorf("node %d would raise the level to %d: %q, want %q", m.ID, level, said, why)
				}
			}
			one := r.LeaderOf(fsm.CatalogGroup)
			one.Cluster.RaiseFeatureLevel(r.Ctx())
			// When this is applied, everything that the leader proposed earlier is, too.
			r.Create(one, "after-"+strings.ReplaceAll(why, " ", "-"), 1)
			if got := one.Node.FeatureLevel(); got != 0 {
				t.Fatalf("the level is %d", got)
			}
		}
		for _, m := range r.Members {
			r.Until("everybody is heard of", func() bool { return len(m.Cluster.Announcements()) == 3 })
		}
		begun := time.Now()
		r.Reports(r.Members[1], "both ways to upgrade", func(s status.Cluster) bool {
			said := strings.Join(s.Problems, "\n")
			return strings.Contains(said, "node 3 runs a build that is too old") && strings.Contains(said, "stop all nodes") && strings.Contains(said, "5ecf3f4")
		})
		r.Until("node 3 was told, and is heard again", func() bool {
			return time.Since(begun) > 3*time.Second && len(r.Members[1].Cluster.Announcements())+len(r.Members[2].Cluster.Announcements())+len(r.Members[3].Cluster.Announcements()) == 9
		})
		stays("runs an older build")
		if id := r.Members[1].Cluster.View().Coordinator; id != -1 {
			t.Errorf("node %d is shown as the coordinator at level 0", id)
		}
		for name, config := range map[string]map[string]string{
			"stamped": {"message.timestamp.type": "LogAppendTime"}, "kept": {"cleanup.policy": ""},
		} {
			err := r.Members[1].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: 1, Config: config})
			var ke *proxy.KafkaError
			if !errors.As(err, &ke) || ke.Code != kerr.InvalidConfig.Code {
				t.Errorf("%v beside an older build: %v", config, err)
			}
		}
		r.Stop(3)
		awaitDown(r, r.Members[1], 3)
		awaitDown(r, r.Members[2], 3)
		stays("is down")
		older = 0
		r.Start(3)
		for _, m := range r.Members {
			r.LevelIs(m, fsm.FeatureLevel)
		}
		if err := r.Members[1].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "stamped", Partitions: 1, Config: map[string]string{"message.timestamp.type": "LogAppendTime"}}); err != nil {
			t.Error(err)
		}
	})
}

// A founder that has never been up holds no feature level back.
func TestALateFounderDoesNotDelayTheFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewRig(t, nil)
		r.Start(1, 2)
		r.LevelIs(r.Members[1], fsm.FeatureLevel)
		r.Coordinator()
		r.Start(3)
		r.LevelIs(r.Members[3], fsm.FeatureLevel)
	})
}

// A cluster from below fsm.CoordinatorLevel gets consumer groups although a member stays down. Higher
// levels wait for that member.
func TestConsumerGroupsDoNotWaitForAMemberThatIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		unknown := fsm.FeatureLevel // only changed while all are stopped
		r := clustertest.Running(t, func(cfg *clustertest.Config) { cfg.UnknownLevels = unknown })
		r.Stop(1, 2, 3)
		unknown = 0
		r.Start(1, 2)
		r.Reports(r.Members[1], "why there are no consumer groups", func(s status.Cluster) bool {
			return strings.Contains(strings.Join(s.Problems, "\n"), "no consumer groups until the cluster has feature level 2: node 3")
		})
		leader, _ := r.Coordinator()
		leader.Cluster.RaiseFeatureLevel(r.Ctx())
		if got := leader.Node.FeatureLevel(); got != fsm.CoordinatorLevel {
			t.Errorf("without node 3 the level is %d", got)
		}
		r.Start(3)
		r.LevelIs(r.Members[3], fsm.FeatureLevel)
	})
}
