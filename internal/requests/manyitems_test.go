package requests_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/requests"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// topicChanges are what a client can do to a topic, in an order that works.
func topicChanges(r *clustertest.Rig, m *clustertest.Member) []func(name string) error {
	return []func(string) error{
		func(name string) error {
			return m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: 1})
		},
		func(name string) error {
			return m.Cluster.AlterTopicConfig(r.Ctx(), name, func(map[string]string) (map[string]string, error) {
				return map[string]string{"retention.ms": "1000"}, nil
			})
		},
		func(name string) error { return m.Cluster.CreatePartitions(r.Ctx(), name, 3) },
		func(name string) error { return m.Cluster.DeleteTopic(r.Ctx(), m.Cluster.View().Topics.Named(name)) },
	}
}

// followerOfTheCatalog starts a cluster whose idle leaders send their commit index only after that time.
func followerOfTheCatalog(t *testing.T, commitTimeout time.Duration) (*clustertest.Rig, *clustertest.Member) {
	r := clustertest.NewRig(t, nil)
	r.EditNode = func(cfg *raftnode.Config) { cfg.Timing.CommitTimeout = commitTimeout }
	r.Sync = 2 * time.Millisecond
	r.Start(1, 2, 3)
	r.LevelIs(r.Members[1], fsm.FeatureLevel)
	r.Settle()
	return r, r.Members[r.LeaderOf(fsm.CatalogGroup).ID%3+1]
}

func TestFollowerLearnsOfItsOwnChangeAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const commitTimeout = 400 * time.Millisecond
		r, follower := followerOfTheCatalog(t, commitTimeout)
		changes := append(topicChanges(r, follower), func(string) error {
			if err := r.LeaderOf(fsm.CatalogGroup).Node.Catalog().Advance(r.Ctx()); err != nil {
				return err
			}
			return follower.Cluster.CatalogCurrent(r.Ctx())
		})

		for i, change := range changes {
			began := time.Now()
			if err := change("t"); err != nil {
				t.Fatalf("change %d: %v", i, err)
			}
			if took := time.Since(began); took > commitTimeout/4 {
				t.Errorf("change %d took %s of simulated time", i, took)
			}
		}
	})
}

func TestChangesOfManyTopicsShareRaftEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const topics = 300
		r, follower := followerOfTheCatalog(t, 20*time.Millisecond)
		entries := func() (n uint64) {
			for _, g := range follower.Node.Groups() {
				n += g.Raft().LastIndex()
			}
			return n
		}

		for i, change := range topicChanges(r, follower) {
			before := entries()
			var all sync.WaitGroup
			for n := range topics {
				all.Go(func() {
					if err := change(fmt.Sprint("t", n)); err != nil {
						t.Errorf("change %d of topic %d: %v", i, n, err)
					}
				})
			}
			all.Wait()
			if used := entries() - before; used > 30 {
				t.Errorf("change %d of %d topics took %d Raft entries", i, topics, used)
			}
		}
	})
}

func liveTopics(m *clustertest.Member) (n int) {
	m.Node.Catalog().Read(func(g *fsm.Group) {
		for _, t := range g.Catalog.Topics {
			if t.State == fsm.TopicLive {
				n++
			}
		}
	})
	return n
}

func TestManyConsumerGroupsLimitTheDeletionsOfAnEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const groups = 4000
		const limit = requests.MaxGroupVisits / groups
		r, _ := followerOfTheCatalog(t, 20*time.Millisecond)
		leader := r.LeaderOf(fsm.CatalogGroup)
		kept := r.Create(leader, "kept", 1)
		var all sync.WaitGroup
		for n := range groups {
			all.Go(func() { r.Commit(fmt.Sprint("g", n), offsetOf(kept, 1)) })
		}
		topics := make([]*proxy.Topic, 3*limit)
		for n := range topics {
			all.Go(func() { topics[n] = r.Create(leader, fmt.Sprint("t", n), 1) })
		}
		all.Wait()

		for _, topic := range topics {
			all.Go(func() {
				if err := leader.Cluster.DeleteTopic(r.Ctx(), topic); err != nil {
					t.Error(err)
				}
			})
		}
		before := len(topics) + 1
		watch.Until(r.Ctx(), leader.Node.Catalog().CatalogChanged().Changed, func(uint64) bool {
			live := liveTopics(leader)
			if before-live > limit {
				t.Errorf("%d topics were deleted at once", before-live)
			}
			before = live
			return live == 1
		})
		all.Wait()
	})
}
