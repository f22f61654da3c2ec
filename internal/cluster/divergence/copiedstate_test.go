package divergence_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// trimPast makes the running nodes trim a group's log until a node that has stopped at an index needs a snapshot.
func (c cluster) trimPast(id uint32, index uint64) {
	for c.LeaderOf(id).Node.Group(id).Log().First() <= index+5 {
		for _, m := range c.Members {
			g := m.Node.Group(id)
			if err := g.Advance(c.Ctx()); err != nil {
				c.T.Fatal(err)
			}
			c.Settle()
			g.Log().SetCheckpoint(g.EncodeState())
			if err := g.SaveState(c.Ctx()); err != nil {
				c.T.Fatal(err)
			}
		}
	}
}

// stopUntilItNeedsASnapshot stops a node, runs meanwhile, and trims the others' logs of a group.
func (c cluster) stopUntilItNeedsASnapshot(node int32, id uint32, meanwhile func()) {
	c.LevelIs(c.Members[1], fsm.FeatureLevel)
	last := c.Members[node].Node.Group(id).Raft().LastIndex()
	c.Stop(node)
	watch.Pause(c.T.Context(), 5*time.Second)
	meanwhile()
	c.trimPast(id, last)
}

func (c cluster) openPartitions(node int32) (n int) {
	for _, g := range c.Members[node].Node.Groups() {
		g.Read(func(s *fsm.Group) { n += len(s.Partitions) })
	}
	return n
}

func TestCatalogFromASnapshotDoesNotConfirmItsLeadersDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var wrong int32
		c.stopUntilItNeedsASnapshot(3, fsm.CatalogGroup, func() {
			wrong = c.LeaderOf(fsm.CatalogGroup).ID
			c.spoil(wrong, fsm.CatalogGroup, editTopic(func(t *fsm.CatalogTopic) { t.State = fsm.TopicDeleting }))
		})
		c.Start(3)
		watch.Pause(t.Context(), 5*time.Second)

		log := c.Members[wrong].Node.Catalog().Raft()
		before := log.LastIndex()
		watch.Pause(t.Context(), 10*time.Second)
		if c.Members[3].Node.Catalog().CopiedAt() == 0 || c.openPartitions(3-wrong) != clustertest.Groups {
			t.Errorf("node 3 has no unconfirmed snapshot, or the topic was closed: %d partitions are left", c.openPartitions(3-wrong))
		}
		if grown := log.LastIndex() - before; grown > 2 {
			t.Errorf("the unconfirmed deletion has added %d entries to the log", grown)
		}
	})
}

// Nothing can confirm the snapshot, because the third voter is down.
func TestCatalogFromASnapshotConfirmsLaterChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.stopUntilItNeedsASnapshot(3, fsm.CatalogGroup, func() {})
		leader := c.LeaderOf(fsm.CatalogGroup).ID
		c.Stop(3 - leader)
		c.Start(3)
		watch.Pause(t.Context(), 10*time.Second)
		if c.Members[3].Node.Catalog().CopiedAt() == 0 {
			t.Fatal("node 3 has no unconfirmed snapshot")
		}

		c.Submit(c.Members[leader].Node, fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: c.topic.ID})
		c.Until("the topic to be closed", func() bool { return c.openPartitions(leader) == 0 })
	})
}

// copyWrongDeletion gives node 1 the snapshot of a leader whose catalog wrongly says that the topic is being deleted.
func (c cluster) copyWrongDeletion() (right int32) {
	c.stopUntilItNeedsASnapshot(1, fsm.CatalogGroup, func() {
		right = 5 - c.LeaderOf(fsm.CatalogGroup).ID
		c.spoil(5-right, fsm.CatalogGroup, editTopic(func(t *fsm.CatalogTopic) { t.State = fsm.TopicDeleting }))
	})
	c.Start(1)
	c.Until("node 1 to lead the catalog", func() bool {
		_ = c.LeaderOf(fsm.CatalogGroup).Node.Catalog().TransferUnplanned(c.Ctx(), 1, "a test") // it fails until node 1 has caught up
		return c.Members[1].Node.Catalog().Leading.Get() != nil
	})
	return right
}

func (c cluster) awaitWaitingChange(at int32, words string) {
	c.T.Helper()
	c.Reports(c.Members[at], words, func(s status.Cluster) bool {
		return slices.ContainsFunc(s.Shown(), func(f finding.Finding) bool {
			return f.Kind == finding.TopicChangeWaits && strings.Contains(f.What, words)
		})
	})
}

func TestSourceDoesNotConfirmTheDeletionOfItsCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		right := c.copyWrongDeletion()
		watch.Pause(t.Context(), 20*time.Second)
		if left := c.openPartitions(right); left != clustertest.Groups {
			t.Fatalf("the topic was closed: %d partitions are left", left)
		}
		c.awaitWaitingChange(right, fmt.Sprintf("the deletion of topic t waits for a confirmation from node %d", right))

		c.Stop(right) // the leader remembers that this node differs
		watch.Pause(t.Context(), 20*time.Second)
		if left := c.openPartitions(1); left != clustertest.Groups {
			t.Fatalf("the topic was closed while node %d was down: %d partitions are left", right, left)
		}

		c.Stop(1, 5-right) // a leader that has just started remembers nothing
		c.Start(1, 2, 3)
		watch.Pause(t.Context(), 20*time.Second)
		if left := c.openPartitions(right); left != clustertest.Groups {
			t.Fatalf("the topic was closed after a restart: %d partitions are left", left)
		}
	})
}

// The deletion is in node 3's snapshot, and the leader inherits it from before its restart.
func TestMajorityWithACopyCompletesAnInheritedChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.stopUntilItNeedsASnapshot(3, fsm.CatalogGroup, func() {
			for _, m := range c.Members {
				m.Cluster.StopController()
			}
			c.Submit(c.Members[1].Node, fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: c.topic.ID})
		})
		c.Stop(1, 2)
		c.Start(1, 3)

		c.Until("the topic to be closed", func() bool { return c.openPartitions(1) == 0 })
		c.Holds(c.Members[1], fsm.CatalogGroup, "the deletion", func(s *fsm.Group) bool { return s.Catalog.WasDeleted(c.topic.ID) })
		if c.Members[3].Node.Catalog().CopiedAt() == 0 {
			t.Error("node 3 has no unconfirmed snapshot")
		}
	})
}

// The operator runs the command at the node that has a copy of the wrong state. Whether a new digest arrives before its first
// step of repair depends on the moment within a period of 2 s.
func TestChosenNodeIsNotOverruledByACopy(t *testing.T) {
	for _, moment := range []time.Duration{900 * time.Millisecond, 1900 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			var right int32
			c.stopUntilItNeedsASnapshot(1, group, func() {
				right = 5 - c.LeaderOf(group).ID
				c.spoil(5-right, group, otherRecord)
			})
			c.Start(1)

			g := c.Members[right].Node.Group(group)
			busyUntil := func(end time.Time) {
				for time.Now().Before(end) {
					_ = g.Advance(c.Ctx()) // it fails while the leader changes
					watch.Pause(t.Context(), 50*time.Millisecond)
				}
			}
			busyUntil(time.Now().Truncate(2 * time.Second).Add(10*time.Second + moment))
			if err := c.Members[1].Cluster.Divergence.TakeStateOf(group, right); err != nil {
				t.Fatal(err)
			}
			busyUntil(time.Now().Add(15 * time.Second))
			watch.Pause(t.Context(), 3*time.Second)

			if g.Divergences() > 0 || c.digest(1, group) != c.digest(right, group) {
				t.Errorf("at %s: the chosen node was suspended %d times, or its state has not prevailed", moment, g.Divergences())
			}
		})
	}
}

// Only the leader lacks the partition, so deleting the topic would destroy the good copy.
func TestNoAdviceToDeleteATopicWhileNodesDiffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.Stop(1)
		c.LeaderOf(fsm.CatalogGroup)
		wrong := c.LeaderOf(group).ID
		c.spoil(wrong, group, func(s *fsm.Group) {
			delete(s.Partitions, partition)
			delete(s.Topics, partition.Topic)
		})
		c.awaitFinding(wrong, "differs from that of")
		watch.Pause(t.Context(), 10*time.Second)

		s := c.Members[wrong].Cluster.Status()
		if slices.ContainsFunc(s.Shown(), func(f finding.Finding) bool { return strings.Contains(f.Next, "delete the topic") }) {
			t.Errorf("status says %+v", s.Shown())
		}
	})
}
