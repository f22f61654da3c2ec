package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/clustertest"
	"lockstep/transport"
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
		older := fsm.FeatureLevel - fsm.MinServingLevel // of node 3; only changed while that is stopped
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
				if level, said := announce.CommonFeatureLevel(m.Node, nodes, announced); level > fsm.MinServingLevel || !strings.Contains(said, why) {
					t.Errorf("node %d would raise the level to %d: %q, want %q", m.ID, level, said, why)
				}
			}
			one := r.LeaderOf(fsm.CatalogGroup)
			one.Cluster.RaiseFeatureLevel(r.Ctx())
			// When this is applied, everything that the leader proposed earlier is, too.
			r.Create(one, "after-"+strings.ReplaceAll(why, " ", "-"), 1)
			if got := one.Node.FeatureLevel(); got != fsm.MinServingLevel {
				t.Fatalf("the level is %d", got)
			}
		}
		for _, m := range r.Members {
			r.Until("everybody is heard of", func() bool { return len(m.Cluster.Announcements()) == 3 })
		}
		stays("runs an older build")
		r.Stop(3)
		awaitDown(r, r.Members[1], 3)
		awaitDown(r, r.Members[2], 3)
		stays("is down")
		older = 0
		r.Start(3)
		for _, m := range r.Members {
			r.LevelIs(m, fsm.FeatureLevel)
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

// A member fails before a new cluster has any feature level. The first producer id follows the clock all the same.
func TestANewClusterStartsAtTheNewestLevelWithoutAMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.StoppedAtLevel(t, 0, nil)
		r.Start(1, 2)
		byClock := fsm.ProducerIDAt(time.Now().UnixMicro())
		r.LevelIs(r.Members[1], fsm.FeatureLevel)
		if id, err := r.Members[1].Cluster.ProducerID(r.Ctx()); err != nil || id < byClock {
			t.Errorf("the first producer id is %d, want at least %d: %v", id, byClock, err)
		}
	})
}

// A cluster of a release before 1.5.0 is started with this release, and one member stays down. The others serve nothing and say
// why, until they raise the level without that member. Higher levels wait for it.
func TestOldClusterIsServedWithoutAMemberThatIsDown(t *testing.T) {
	t.Parallel()
	for _, level := range []int{0, fsm.ConsumerProtocolLevel, fsm.MinServingLevel - 1} {
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.StoppedAtLevel(t, level, nil)
			r.Start(1, 2)
			one := r.Members[1]
			r.Reports(one, "why no client is served", func(s status.Cluster) bool {
				return strings.Contains(strings.Join(s.Problems(), "\n"), "no client is served until the cluster has feature level 14: node 3 is down")
			})
			if clients := new(one.Cluster.Status()).Summary().Clients; clients.Verdict != "NOT SERVED" {
				t.Errorf("level %d: status says %+v about clients", level, clients)
			}

			// The old release has left a topic. It is proposed to Raft directly, because the node would wait for the level.
			r.Submit(one.Node, fsm.CatalogGroup, fsm.KindCreateTopic, fsm.CreateTopic{Name: "old", Partitions: 1, Groups: clustertest.Groups})
			r.Submit(one.Node, fsm.CatalogGroup, fsm.KindOpen, fsm.Open{Topic: 1, Name: "old", Total: 1, Partitions: []int32{0}})
			r.Submit(one.Node, fsm.CatalogGroup, fsm.KindTopicOpened, fsm.TopicOpened{Topic: 1, Partitions: 1})
			r.Sees(one, "the topic", func(s *clientview.Published) bool { return s.View.Topics.Named("old") != nil })
			if _, err := one.Cluster.Submit(r.Ctx(), fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: 1}); err == nil {
				t.Errorf("level %d: a topic is deleted", level)
			}
			if v := one.Cluster.View(); v.Starting == "" || v.CatalogReady || v.Coordinator != -1 || v.Topics.Named("old").Partitions[0].Leader != -1 {
				t.Errorf("level %d: clients see %+v", level, v)
			}

			r.Sees(one, "a leader and a coordinator", func(s *clientview.Published) bool {
				return s.View.Starting == "" && s.View.Coordinator > 0 && s.View.Topics.Named("old").Partitions[0].Leader > 0
			})
			if got := one.Node.FeatureLevel(); got != fsm.MinServingLevel {
				t.Errorf("without node 3 the level is %d", got)
			}
			r.Start(3)
			r.LevelIs(r.Members[3], fsm.FeatureLevel)
		})
	}
}

// A leader of the previous release never raises the level without a member, so a follower must.
func TestFollowerRaisesTheLevelWithoutAMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.StoppedAtLevel(t, fsm.MinServingLevel-1, nil)
		r.Start(1, 2)
		follower := r.Members[3-r.LeaderOf(fsm.CatalogGroup).ID]
		r.Sees(follower, "a current catalog", func(s *clientview.Published) bool { return s.AwaitsLevel })
		r.Until("both nodes are heard", func() bool { return len(follower.Cluster.Announcements()) == 2 })

		follower.Cluster.RaiseFeatureLevelAsFollower(r.Ctx())
		<-time.After(time.Second) // far less than the leader waits
		if got := follower.Node.FeatureLevel(); got != fsm.MinServingLevel {
			t.Errorf("the level is %d", got)
		}
	})
}

// A member of a cluster before 1.5.0 is lost during the full stop. Once it is being replaced, it holds no level back.
func TestLostMemberOfAnOldClusterIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.StoppedAtLevel(t, fsm.MinServingLevel-1, nil)
		r.Start(1, 2)
		one := r.Members[1]
		r.LevelIs(one, fsm.MinServingLevel)
		if _, err := one.Cluster.RemoveNode(r.Ctx(), 3, true); err != nil {
			t.Fatal(err)
		}
		r.LevelIs(one, fsm.FeatureLevel)
	})
}

// Only one node of a cluster before 1.5.0 survives, and this release recovers it.
func TestOldClusterIsRecovered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.StoppedAtLevel(t, fsm.ConsumerProtocolLevel, nil)
		survivor := raftnode.New(raftnode.Config{ClusterID: "test", NodeID: 1, DataDir: r.DataDir(1), Peers: r.Peers, Groups: clustertest.Groups,
			LogStore: raftnode.StoreWAL, SegmentBytes: 1 << 20, Timing: raftnode.Timing{StoreTimeout: clustertest.Wait}, Logger: hclog.NewNullLogger()})
		survivor.UseNetwork(r.Net.Host(1))
		if _, err := survivor.Recover(func(*fsm.RecoveryPlan, *fsm.Catalog) error { return nil }); err != nil {
			t.Fatal(err)
		}

		r.Start(1)
		one := r.Members[1]
		r.LevelIs(one, fsm.FeatureLevel)
		topic := r.Create(one, "t", 1)
		if a := r.Produce(one, topic, 0, clustertest.Batch(-1, -1, "v")); a.Code != 0 {
			t.Errorf("%+v", a)
		}
	})
}

// The first node of a cluster before 1.5.0 is upgraded alone. Its status must not advise a recovery, and names both ways forward.
func TestStatusBesideNodesBeforeThePreviousRelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.StoppedAtLevel(t, fsm.MinServingLevel-1, nil)
		r.Start(1)
		one := r.Members[1]
		for _, id := range []int32{2, 3} {
			if one.Node.Admit(transport.Hello{NodeID: id, Version: "1.3.0"}, false) == nil {
				t.Errorf("node %d is admitted", id)
			}
		}

		findings := one.Cluster.Status().Findings
		first := findings[0]
		if first.Kind != finding.OldRelease || !strings.Contains(first.What, `node 2 has version "1.3.0"`) ||
			!strings.Contains(first.Next, "1.5.0 first") || !strings.Contains(first.Next, "stop all nodes") {
			t.Errorf("the first finding is %+v", first)
		}
		if slices.ContainsFunc(findings, func(f finding.Finding) bool { return f.Kind == finding.NoMajority }) {
			t.Errorf("status reports a lost majority: %+v", findings)
		}
	})
}
