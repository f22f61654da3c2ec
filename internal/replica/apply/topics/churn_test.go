package topics

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// catalogWith returns a catalog with places and with topics of these ids.
func catalogWith(ids ...uint64) *fsm.Catalog {
	c := fsm.NewGroup(fsm.CatalogGroup).Catalog
	c.Placements = map[uint32]*fsm.Placement{0: {}}
	for _, id := range ids {
		c.PutTopic(&fsm.CatalogTopic{ID: id, Name: fmt.Sprint("t", id), Groups: make([]uint32, 1), Opened: 1})
	}
	return c
}

// churned returns a keeper that has created topics 1 to 3, and deleted all but the last.
func churned(t *testing.T) (*Keeper, keeperConfig) {
	k, _, cfg := newKeeper(t)
	for id := range uint64(3) {
		k.CreateCatalogTopics(catalogWith(id + 1))
		k.Wait()
	}
	k.RemoveDeleted(k.trustedReader(), func(id uint64) bool { return id < 3 })
	k.Wait()
	return k, cfg
}

func TestDeletedTopicsAreForgotten(t *testing.T) {
	k, _ := churned(t)
	expectOne := func(when string) {
		k.Wait()
		if got := []int{len(k.want), len(k.compacted), len(k.configs.seen), len(k.catalog.partitions)}; slices.Max(got) != 1 {
			t.Errorf("%s: %v entries for one topic", when, got)
		}
	}
	expectOne("after the deletion")
	k.NoteOpened(&fsm.Open{Topic: 1, Name: "t1", Total: 1})
	k.Remove(k.trustedReader(), &fsm.Close{Topic: 1, Name: "t1"}, func() {})
	k.CreateCatalogTopics(catalogWith(2, 3))
	expectOne("when the logs are read again")
}

// stalledBroker is down until up is closed, and counts who waits for it.
type stalledBroker struct {
	*memoryBroker
	up      chan struct{}
	waiting atomic.Int32
}

func (b *stalledBroker) WaitUp(context.Context) error {
	b.waiting.Add(1)
	<-b.up
	return nil
}

func TestCatalogTopicsAreCreatedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, memory, _ := newKeeper(t)
		b := &stalledBroker{memoryBroker: memory, up: make(chan struct{})}
		k.broker = b

		k.CreateCatalogTopics(catalogWith(1, 2, 3))
		synctest.Wait()
		if n := b.waiting.Load(); n != 3 {
			t.Errorf("%d of 3 topics wait for the broker", n)
		}
		close(b.up)
	})
}

func TestTheCatalogBeginsEachDeletionOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, memory, _ := newKeeper(t)
		k.CreateCatalogTopics(catalogWith(1))
		k.Wait()
		b := &stalledBroker{memoryBroker: memory, up: make(chan struct{})}
		k.broker = b

		for range 5 {
			k.RemoveDeleted(k.trustedReader(), func(uint64) bool { return true })
		}
		synctest.Wait()
		if n := k.names["t1"].users.Load(); n != 1 {
			t.Errorf("%d goroutines delete one topic", n)
		}
		close(b.up)
	})
}

// The table has thousands of deleted topics. It is taken away here, so that nothing can walk it.
func TestQuestionsDoNotVisitDeletedTopics(t *testing.T) {
	running, cfg := churned(t)
	restarted, err := openKeeper(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range []*Keeper{running, restarted} {
		k.bound.Table = nil
		if got := k.BoundTopics(5); len(got) != 1 || got[0].ID != 3 {
			t.Errorf("the newest are %v", got)
		}
		for uuid, want := range []bool{false, true, true, true, false} {
			if got := k.IsBound(broker.TopicInfo{Name: "t3", UUID: [16]byte{byte(uuid)}}); got != want {
				t.Errorf("the broker's id %d is bound: %t", uuid, got)
			}
		}
		k.RemoveDeleted(k.trustedReader(), func(id uint64) bool { return id < 3 })
		if err := k.deleteOlder(t.Context(), "t1", 4); err != nil || !k.HadTopic("t1") {
			t.Errorf("%v; the name is known: %t", err, k.HadTopic("t1"))
		}
	}
}

// A topic that is created again on the broker has another id there, and a backup may bring back the
// earlier one. Without ids, the name is bound until the topic is deleted.
func TestIsBoundFollowsTheBinding(t *testing.T) {
	k, _, _ := newKeeper(t)
	for _, step := range []struct {
		binding Binding
		want    []bool // by the first byte of the broker's id
	}{
		{Binding{Name: "a", UUID: [16]byte{1}}, []bool{false, true, false}},
		{Binding{Name: "a", UUID: [16]byte{2}}, []bool{false, true, true}},
		{Binding{Name: "a"}, []bool{true, true, true}},
		{Binding{Name: "a", Gone: true}, []bool{false, true, true}},
	} {
		if err := k.bind(1, step.binding); err != nil {
			t.Fatal(err)
		}
		for uuid, want := range step.want {
			if got := k.IsBound(broker.TopicInfo{Name: "a", UUID: [16]byte{byte(uuid)}}); got != want {
				t.Errorf("%+v: the broker's id %d is bound: %t", step.binding, uuid, got)
			}
		}
	}
}

func TestOldestDeletedTopicsArePruned(t *testing.T) {
	running, _, cfg := newKeeper(t)
	running.bound.pruned.keep = 2
	running.CreateCatalogTopics(catalogWith(1, 2, 3, 5, 6, 7))
	running.Wait()
	for _, deleted := range []uint64{2, 3, 5, 6, 7, 1} {
		running.RemoveDeleted(running.trustedReader(), func(id uint64) bool { return id == deleted })
		running.Wait()
	}
	restarted, err := openKeeper(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}

	for _, k := range []*Keeper{running, restarted} {
		ranges, _ := k.bound.pruned.ranges.Get(0)
		if got := []int{k.bound.Len(), len(k.names), len(k.derived.uuids), len(ranges)}; slices.Max(got) != 2 || !k.HadTopic("t1") {
			t.Errorf("%v entries; the last deleted name is known: %t", got, k.HadTopic("t1"))
		}
		if _, bound := k.Binding(4); bound {
			t.Error("a topic that this node has not seen counts as deleted")
		}

		k.NoteOpened(&fsm.Open{Topic: 3, Name: "t3", Total: 1})
		if _, err := k.Ensure(t.Context(), fsm.TP{Topic: 3}); !errors.Is(err, ErrDeleted) {
			t.Errorf("a replay of a pruned topic: %v", err)
		}
	}
}

// slowCreations completes no creation until release is closed, and counts those that have begun.
type slowCreations struct {
	*memoryBroker
	release chan struct{}
	begun   atomic.Int32
}

func (b *slowCreations) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	b.begun.Add(1)
	<-b.release
	return b.memoryBroker.CreateTopic(ctx, name, partitions, config)
}

func TestTopicsTakeTurnsAtTheBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, memory, _ := newKeeper(t)
		b := &slowCreations{memoryBroker: memory, release: make(chan struct{})}
		k.broker = b
		ids := make([]uint64, changesAtOnce+10)
		for i := range ids {
			ids[i] = uint64(i + 1)
		}

		k.CreateCatalogTopics(catalogWith(ids...))
		synctest.Wait()
		if n := b.begun.Load(); n != changesAtOnce {
			t.Errorf("%d creations are under way", n)
		}
		close(b.release)
		k.Wait()
		if n := int(b.begun.Load()); n != len(ids) {
			t.Errorf("%d of %d topics were created", n, len(ids))
		}
	})
}
