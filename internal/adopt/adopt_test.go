package adopt_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

func TestAdoptTakesTheOnlyCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		held[2].Put("old", 5, 77)
		held[3].Put("old", 0, 0) // empty
		m := r.Members[1]
		if f, err := m.Cluster.Foreign(r.Ctx()); err != nil || len(f.Topics) != 1 || f.Topics[0].State != adopt.CopySingle || len(f.Topics[0].Copies) != 2 {
			t.Fatalf("listed: %+v, %v", f, err)
		}
		err := r.Members[3].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "old", Partitions: 1})
		var ke *proxy.KafkaError
		if !errors.As(err, &ke) || ke.Code != kerr.TopicAlreadyExists.Code || !strings.Contains(ke.Message, "lockstep adopt old") {
			t.Errorf("create a topic that a broker holds: %v", err)
		}
		got, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old"})
		if err != nil {
			t.Fatal(err)
		}
		if len(got.Sources) != 1 || got.Sources[0] != 2 || len(got.Copying) != 2 || got.Groups != 1 || len(got.Dropped) != 1 {
			t.Errorf("the result is %+v", got)
		}
		for _, m := range r.Members {
			r.Sees(m, "the topic led", func(s *clientview.Published) bool { return clustertest.Leads(s, "old", 0) > 0 })
			r.Holds(m, 0, "its state", func(g *fsm.Group) bool {
				top := g.Catalog.TopicByName("old")
				return top != nil && top.Config["retention.ms"] == "9" && len(top.Config) == 1 && top.ShownFactor() == 1 && top.Adopted.Sources[0] == "old-77" &&
					g.Catalog.Consumers.Groups["g"] != nil && g.Catalog.Consumers.Groups["g"].Offsets[fsm.TP{Topic: top.ID}].Offset == 2
			})
			r.Holds(m, (uint32(got.TopicID)-1)%clustertest.Groups, "a partition that begins at offset 5", func(g *fsm.Group) bool {
				p := g.Partitions[fsm.TP{Topic: got.TopicID}]
				return p != nil && p.NextOffset == 5 && p.Hash == 77
			})
		}
		if ids := held[2].Asked; len(ids) != 1 || ids[0] != got.TopicID {
			t.Errorf("the source was read for topic ids %v, adopted was %d", ids, got.TopicID)
		}
		if a := r.Produce(r.LeaderOf((uint32(got.TopicID)-1)%clustertest.Groups), m.Cluster.View().Topics.Named("old"), 0, clustertest.Batch(-1, 0, "new")); a.Code != 0 || a.BaseOffset != 5 {
			t.Errorf("the next record: %+v", a)
		}
		if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old"}); err == nil {
			t.Error("adopted twice")
		}
		if f, err := m.Cluster.Foreign(r.Ctx()); err != nil || f.Topics[0].State != adopt.CopyAside {
			t.Errorf("what a broker has left beside an adopted topic: %+v, %v", f, err)
		}
	})
}

func TestAdoptLeavesAConflictToTheOperator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		m := r.Members[1]
		held[1].Put("two", 5, 1)
		held[2].Put("two", 6, 2)
		held[1].Put("three", 5, 1)
		held[2].Put("three", 5, 2) // same length, other records
		held[3].Put("three", 5, 3)
		held[1].Put("same", 5, 9)
		held[3].Put("same", 5, 9)
		for _, name := range []string{"two", "three"} {
			if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: name}); !errors.Is(err, adopt.ErrConflict) || !strings.Contains(err.Error(), "--from") {
				t.Errorf("%s, without a choice: %v", name, err)
			}
		}
		if got, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "same"}); err != nil || len(got.Sources) != 2 || len(got.Copying) != 1 {
			t.Errorf("same records: %+v, %v", got, err)
		}
		if got, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "two", From: 2}); err != nil || len(got.Aside) != 1 || got.Aside[0] != 1 {
			t.Errorf("two copies, one chosen: %+v, %v", got, err)
		}
		if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "three", From: 2}); !errors.Is(err, adopt.ErrConflict) || !strings.Contains(err.Error(), "--discard") {
			t.Errorf("one node of three could hold it: %v", err)
		}
		if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "three", From: 2, Discard: []int32{2}}); err == nil {
			t.Error("the source was given up")
		}
		got, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "three", From: 2, Discard: []int32{3}})
		if err != nil || len(got.Discarded) != 1 || len(got.Aside) != 1 {
			t.Fatalf("one given up, one kept aside: %+v, %v", got, err)
		}
		r.Holds(m, 0, "what is given up, and only that", func(g *fsm.Group) bool {
			top := g.Catalog.TopicByName("three")
			return top != nil && len(top.Adopted.Discard) == 1 && top.Adopted.Discard[0] == "three-3" &&
				len(top.Adopted.Sources) == 1 && top.Adopted.Sources[0] == "three-2"
		})
	})
}

// Neither adopt --all nor topics.adopt: auto takes a topic in the state "deleted".
func TestDeletedTopicIsAdoptedByNameOnly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		held[2].Put("old", 5, 1)
		held[2].Edit("old", func(f *foreigntopics.ForeignTopic) { f.Deleted = true })
		c := r.Members[1].Cluster
		if f, err := c.Foreign(r.Ctx()); err != nil || len(f.Topics) != 1 || f.Topics[0].State != adopt.CopyDeleted {
			t.Errorf("listed: %+v, %v", f, err)
		}
		if _, err := c.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old"}); err != nil {
			t.Error(err)
		}
	})
}

// If the node dies right after the entry in the catalog, the catalog's leader finishes the
// adoption.
func TestAdoptionIsFinishedByTheCatalogsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := clustertest.ForeignRig(t)
		n := r.Members[3].Node
		id := r.Submit(n, fsm.CatalogGroup, fsm.KindReserveTopic, fsm.ReserveTopic{Name: "old"}).Topic
		r.Submit(n, fsm.CatalogGroup, fsm.KindAdoptTopic, fsm.AdoptTopic{Topic: id, Name: "old", Groups: clustertest.Groups,
			Adopted: &fsm.Adopted{Sources: []string{"x"}, Partitions: []fsm.AdoptedPartition{{End: 3}, {Start: 2, End: 4}}}})
		r.Stop(3)
		for _, m := range r.Members {
			for p, want := range []int64{3, 4} {
				r.Holds(m, uint32(id-1+uint64(p))%clustertest.Groups, "a partition that begins where its log ends", func(g *fsm.Group) bool {
					part := g.Partitions[fsm.TP{Topic: id, Partition: int32(p)}]
					return part != nil && part.NextOffset == want
				})
			}
		}
	})
}

func TestAdoptRefusesWhatCannotBeCopied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		held[2].Put("old", 5, 1)
		held[2].Why = "partition 0 has records of a transaction"
		m := r.Members[1]
		if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old"}); !errors.Is(err, adopt.ErrNotAdoptable) || !strings.Contains(err.Error(), "transaction") {
			t.Errorf("adopted: %v", err)
		}
		if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old", From: 3}); !errors.Is(err, adopt.ErrNothingForeign) {
			t.Errorf("from a node that has none: %v", err)
		}
		r.Stop(2)
		_, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old"})
		if !errors.Is(err, adopt.ErrNothingForeign) || !strings.Contains(err.Error(), "node 2 could not be queried") {
			t.Errorf("of a node that is away: %v", err)
		}
	})
}

// A new cluster beside the topics of an earlier one is not healthy until an operator has
// decided about them.
func TestNewClusterBesideAnEarlierOnesTopics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		held := map[int32]*clustertest.ForeignBroker{1: {}, 2: {}, 3: {}}
		held[2].Put("plain", 5, 1)
		held[2].Put("earlier", 5, 99)
		r := clustertest.Running(t, func(c *clustertest.Config) { c.Auto.Foreign, c.Auto.AdoptEvery = held[c.Self], 50*time.Millisecond })
		m := r.Members[3]
		problem := func(s status.Cluster) string {
			for _, p := range s.Problems() {
				if strings.Contains(p, "an earlier lockstep cluster") {
					return p
				}
			}
			return ""
		}
		r.Reports(m, "the earlier cluster's topic", func(s status.Cluster) bool {
			return !s.Healthy && strings.Contains(problem(s), "the broker of node 2 holds 1 topics") && strings.Contains(problem(s), "(earlier)")
		})
		if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "earlier"}); err != nil {
			t.Fatal(err)
		}
		r.Reports(m, "that it was adopted", func(s status.Cluster) bool { return problem(s) == "" })
	})
}

func TestAutoAdoptTakesWhatNeedsNoChoice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		held := map[int32]*clustertest.ForeignBroker{1: {}, 2: {}, 3: {}}
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Auto.Foreign, c.Auto.AutoAdopt, c.Auto.AdoptEvery = held[c.Self], true, 50*time.Millisecond
			if c.Self == 3 {
				c.Auto.Foreign = &growingBroker{ForeignBroker: held[3]}
			}
		})
		held[1].Put("one", 5, 1)
		held[1].Put("two", 5, 1)
		held[2].Put("two", 7, 2)
		m := r.Members[2]
		r.Sees(m, "the topic without a choice", func(s *clientview.Published) bool { return clustertest.Leads(s, "one", 0) > 0 })
		// By now the other topics were looked at as often.
		if s := m.Cluster.View(); s.Topics.Named("two") != nil || s.Topics.Named("busy") != nil {
			t.Error("a topic in conflict, or one that is written to, was adopted")
		}
	})
}

// growingBroker has a topic that is written to all the time.
type growingBroker struct {
	*clustertest.ForeignBroker
	end atomic.Int64
}

func (b *growingBroker) Foreign(ctx context.Context) ([]foreigntopics.ForeignTopic, error) {
	b.Put("busy", b.end.Add(1), 1)
	return b.ForeignBroker.Foreign(ctx)
}
