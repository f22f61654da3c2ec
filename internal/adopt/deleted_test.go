package adopt_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
)

// deleteTopics creates and deletes topics, and returns when the catalog has forgotten all but their names.
func deleteTopics(r *clustertest.Rig, names ...string) {
	m := r.Members[1]
	for some := range slices.Chunk(names, 50) {
		done := make(chan struct{}, len(some))
		for _, name := range some {
			go func() {
				defer func() { done <- struct{}{} }()
				id := r.Submit(m.Node, fsm.CatalogGroup, fsm.KindCreateTopic, fsm.CreateTopic{Name: name, Partitions: 1, Groups: 1}).Topic
				r.Submit(m.Node, fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: id})
				r.Submit(m.Node, fsm.CatalogGroup, fsm.KindTopicClosed, fsm.TopicClosed{Topic: id})
			}()
		}
		for range some {
			<-done
		}
	}
}

func warns(text string) func(status.Cluster) bool {
	return func(s status.Cluster) bool {
		return slices.ContainsFunc(s.Warnings(), func(w string) bool { return strings.Contains(w, text) })
	}
}

// `lockstep init` leaves topics.adopt at all, and its owner has nothing to do about the limit.
func TestNoWarningOfDeletedNamesAfterAMigration(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		former := formerBroker{new(clustertest.ForeignBroker), make(chan struct{}), func() {}}
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Auto.TakeOver = &adopt.TakeOver{Founder: c.Self == 1, Broker: former, MaxIDs: 10, Access: func(context.Context) error { return nil }}
			c.Auto.Foreign, c.Auto.AutoAdopt, c.Auto.AdoptEvery = former, true, 50*time.Millisecond
		})
		close(former.settle)
		r.Holds(r.Members[1], 0, "the survey", func(g *fsm.Group) bool { return g.Catalog.Adoption.Done })
		var names []string
		for i := range fsm.MaxDeletedNames * 4 / 5 {
			names = append(names, fmt.Sprint("t", i))
		}
		deleteTopics(r, names...)

		for _, m := range r.Members {
			r.Holds(m, 0, "the deleted names", func(g *fsm.Group) bool { return g.Catalog.DeletedNames() == len(names) })
			if found := m.Cluster.Adopter.Findings(); len(found) > 0 {
				t.Errorf("status reports %+v", found)
			}
		}
	})
}

// The node of the broker that holds the topic knows nothing of the deletion.
func TestDeletedTopicReturnsOnlyByOrder(t *testing.T) {
	for _, later := range []int{0, fsm.MaxDeletedNames} {
		t.Run(fmt.Sprint(later, " later deletions"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				held := map[int32]*clustertest.ForeignBroker{1: {}, 2: {}, 3: {}}
				r := clustertest.Running(t, func(c *clustertest.Config) {
					c.Auto.Foreign, c.Auto.AutoAdopt, c.Auto.AdoptEvery = held[c.Self], true, 50*time.Millisecond
				})
				m := r.Members[2]
				r.Holds(m, 0, "the survey", func(g *fsm.Group) bool { return g.Catalog.Adoption.Done })
				deleteTopics(r, "customers")
				var others []string
				for i := range later {
					others = append(others, fmt.Sprint("t", i))
				}
				deleteTopics(r, others[:later*4/5]...)
				if later > 0 {
					r.Reports(m, "the limit that comes near", warns("801 of at most 1000 names"))
				}
				deleteTopics(r, others[later*4/5:]...)

				held[3].Put("customers", 100, 1)
				r.Reports(m, "the deleted topic", warns("may have been deleted, such as customers"))
				if f, err := m.Cluster.Foreign(r.Ctx()); err != nil || len(f.Topics) != 1 || f.Topics[0].State != adopt.CopyDeleted {
					t.Errorf("listed: %+v, %v", f, err)
				}
				// As by a leader that listed it with an old catalog.
				if _, err := m.Cluster.Adopt(r.Ctx(), adopt.Automatic("customers")); err == nil || !strings.Contains(err.Error(), "may have been deleted") {
					t.Errorf("without an order: %v", err)
				}
				if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "customers"}); err != nil {
					t.Errorf("by an order: %v", err)
				}
			})
		})
	}
}
