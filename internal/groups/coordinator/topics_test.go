package coordinator

import (
	"fmt"
	"slices"
	"testing"

	"lockstep/fsm"
)

func TestPatternFollowsTheCatalog(t *testing.T) {
	c := fsm.NewGroup(fsm.CatalogGroup).Catalog
	topics := new(Topics)
	expect := func(want ...string) {
		t.Helper()
		topics.update(c)
		if m, err := topics.matchPattern("ord.*"); err != nil || !slices.Equal(m.Topics, want) {
			t.Fatalf("%v, %v; want %v", m, err, want)
		}
	}

	c.PutTopic(&fsm.CatalogTopic{ID: 1, Name: "orders"})
	expect("orders")
	c.PutTopic(&fsm.CatalogTopic{ID: 2, Name: "ordered"})
	c.PutTopic(&fsm.CatalogTopic{ID: 3, Name: "bills"})
	expect("ordered", "orders")
	c.RemoveTopic(1)
	c.PutTopic(&fsm.CatalogTopic{ID: 4, Name: "orders"})
	c.PutTopic(&fsm.CatalogTopic{ID: 2, Name: "ordered", State: fsm.TopicDeleting})
	expect("orders")
	if id := topics.ByName["orders"].CatalogID; id != 4 {
		t.Errorf("the name belongs to topic %d", id)
	}

	c = fsm.NewGroup(fsm.CatalogGroup).Catalog
	expect()
}

func TestOneChangedTopicCostsTheSameAtAnySize(t *testing.T) {
	allocs := func(size uint64) float64 {
		c := fsm.NewGroup(fsm.CatalogGroup).Catalog
		for id := uint64(1); id <= size; id++ {
			c.PutTopic(&fsm.CatalogTopic{ID: id, Name: fmt.Sprint("t", id)})
		}
		topics := new(Topics)
		return testing.AllocsPerRun(10, func() {
			c.PutTopic(c.Topics[1])
			topics.update(c)
			if _, untested, _ := topics.cachedMatches("t1"); len(untested) > 1 && topics.Version > 1 {
				t.Errorf("%d names are matched again", len(untested))
			}
			if _, err := topics.matchPattern("t1"); err != nil {
				t.Error(err)
			}
		})
	}
	if small, large := allocs(10), allocs(1000); large > small+5 { // package regexp has pools, so the count varies a little
		t.Errorf("%v allocations with 10 topics, and %v with 1000", small, large)
	}
}
