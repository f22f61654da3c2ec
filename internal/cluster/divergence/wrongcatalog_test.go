package divergence_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// editTopic returns a change of the catalog that stores an edited copy of the tests' topic.
func editTopic(edit func(*fsm.CatalogTopic)) func(*fsm.Group) {
	return func(s *fsm.Group) {
		edited := *s.Catalog.Topics[partition.Topic]
		edit(&edited)
		s.Catalog.PutTopic(&edited)
		s.Catalog.Version = s.Index + 1
	}
}

func TestTopicChangeOfTheCatalogLeaderAloneReachesNoGroup(t *testing.T) {
	for name, edit := range map[string]func(*fsm.CatalogTopic){
		"deletion": func(t *fsm.CatalogTopic) { t.State = fsm.TopicDeleting },
		"config":   func(t *fsm.CatalogTopic) { t.Config, t.Revision = map[string]string{"cleanup.policy": "compact"}, 1 },
		"creation": func(t *fsm.CatalogTopic) { t.ID, t.Name, t.State, t.Opened = 2, "other", fsm.TopicOpening, 0 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.spoil(1, fsm.CatalogGroup, editTopic(edit))
				c.awaitSuspension(1, fsm.CatalogGroup)
				c.awaitRepair(1, fsm.CatalogGroup)

				for _, g := range c.Members[2].Node.Groups() {
					g.Read(func(s *fsm.Group) {
						if o := s.Topics[partition.Topic]; len(s.Partitions) != 1 || o == nil || o.Revision != 0 {
							t.Fatalf("Raft group %d has %d partitions, and the topic %+v", g.ID, len(s.Partitions), o)
						}
					})
				}
				c.awaitHealth()
			})
		})
	}
}

// There are more changes that nobody confirms than the leader has workers, and their topics have the lower ids.
func TestWaitingChangesDelayNoOtherTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		for n := range 40 {
			c.Create(c.Members[1], fmt.Sprint("t", n), 1)
		}
		c.Stop(3)
		c.spoil(1, fsm.CatalogGroup, func(s *fsm.Group) {
			for _, topic := range s.Catalog.Topics {
				deleting := *topic
				deleting.State = fsm.TopicDeleting
				s.Catalog.PutTopic(&deleting)
			}
		})

		c.awaitWaitingChange(2, "the deletion of topic t waits for a confirmation from nodes 2 and 3 (41 topic changes are waiting)")
		c.Create(c.Members[1], "new", 1)
	})
}

func TestDivergedCatalogIsNotCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.spoil(3, fsm.CatalogGroup, editTopic(func(t *fsm.CatalogTopic) { t.State = fsm.TopicDeleting }))
		c.awaitSuspension(3, fsm.CatalogGroup)

		requests := c.Members[3].Cluster.Requests
		for _, err := range []error{requests.CatalogCurrent(c.Ctx()), requests.AccessCurrent(c.Ctx())} {
			if err == nil || !strings.Contains(err.Error(), "has diverged") {
				t.Errorf("the check of a diverged catalog returns %v", err)
			}
		}

		c.awaitRepair(3, fsm.CatalogGroup)
		if err := requests.CatalogCurrent(c.Ctx()); err != nil {
			t.Errorf("after the repair: %v", err)
		}
	})
}

func TestLiveTopicWithoutItsPartitionsIsReportedUntilItIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		leader := c.Members[1]
		closing := fsm.Close{CatalogIndex: leader.Node.Catalog().Log().Applied().Get(), Topic: partition.Topic, Name: "t"}
		c.Submit(leader.Node, group, fsm.KindClose, closing) // as a leader of release 1.2.0 does whose catalog has diverged
		for id := range c.Members {
			c.awaitFinding(id, "Raft group 1 is missing partitions of topic t")
		}

		if err := leader.Cluster.DeleteTopic(c.Ctx(), c.topic); err != nil {
			t.Fatal(err)
		}
		c.awaitHealth()
		c.topic = c.Create(leader, "t", clustertest.Groups)
		watch.Pause(t.Context(), 10*time.Second)
		if s := leader.Cluster.Status(); !s.Healthy {
			t.Errorf("with a new topic of that name: %q", s.Problems())
		}
	})
}
