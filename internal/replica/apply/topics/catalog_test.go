package topics

import (
	"fmt"
	"testing"

	"lockstep/fsm"
)

func applyToCatalog(t *testing.T, g *fsm.Group, kind fsm.Kind, body any) {
	t.Helper()
	if _, err := g.Apply(g.Index+1, fsm.EncodeEntry(0, []fsm.Command{fsm.Control(kind, body)})); err != nil {
		t.Fatal(err)
	}
}

// followedCatalog returns a catalog with some topics, and a keeper that has created them.
func followedCatalog(t *testing.T, topics uint64) (*Keeper, *fsm.Group) {
	k, _, _ := newKeeper(t)
	g := fsm.NewGroup(fsm.CatalogGroup)
	g.Catalog.Placements = map[uint32]*fsm.Placement{0: {}}
	for id := uint64(1); id <= topics; id++ {
		applyToCatalog(t, g, fsm.KindCreateTopic, fsm.CreateTopic{Name: fmt.Sprint("t", id), Partitions: 1, Groups: 1})
		applyToCatalog(t, g, fsm.KindTopicOpened, fsm.TopicOpened{Topic: id, Partitions: 1})
		k.CreateCatalogTopics(g.Catalog)
	}
	k.Wait()
	k.RemoveNewlyDeleted(k.trustedReader(), g.Catalog)
	return k, g
}

func TestFollowingTheCatalogCostsTheSameAtAnySize(t *testing.T) {
	allocs := func(topics uint64) float64 {
		k, g := followedCatalog(t, topics)
		return testing.AllocsPerRun(20, func() {
			g.Catalog.PutTopic(g.Catalog.Topics[1])
			k.CreateCatalogTopics(g.Catalog)
			k.RemoveNewlyDeleted(k.trustedReader(), g.Catalog)
			k.BoundTopics(2)
		})
	}
	if small, large := allocs(4), allocs(40); large > small {
		t.Errorf("%v allocations with 4 topics, and %v with 40", small, large)
	}
}

func TestNewlyDeletedTopicsAreRemoved(t *testing.T) {
	k, g := followedCatalog(t, 3)
	expect := func(want ...uint64) {
		t.Helper()
		k.RemoveNewlyDeleted(k.trustedReader(), g.Catalog)
		k.Wait()
		var got []uint64
		for _, b := range k.BoundTopics(5) {
			got = append(got, b.ID)
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("the bound topics are %v, want %v", got, want)
		}
	}

	applyToCatalog(t, g, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: 2})
	expect(3, 2, 1)
	applyToCatalog(t, g, fsm.KindTopicClosed, fsm.TopicClosed{Topic: 2})
	expect(3, 1)

	// A Raft group that lags may bind a topic after the catalog has closed it.
	applyToCatalog(t, g, fsm.KindCreateTopic, fsm.CreateTopic{Name: "late", Partitions: 1, Groups: 1})
	applyToCatalog(t, g, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: 4})
	applyToCatalog(t, g, fsm.KindTopicClosed, fsm.TopicClosed{Topic: 4})
	expect(3, 1)
	if err := k.bind(4, Binding{Name: "late", UUID: [16]byte{99}}); err != nil {
		t.Fatal(err)
	}
	expect(3, 1)
}
