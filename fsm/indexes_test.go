package fsm

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"lockstep/fsm/changes"
	"lockstep/fsm/consumers"
)

// dumpTopicIndex is part of dumpCatalog, so every test that reloads a state compares the maintained index with a rebuilt one.
func dumpTopicIndex(c *Catalog) string {
	x := &c.names.index
	folded := make(map[string][]string)
	for key, names := range x.folded {
		folded[key] = slices.Sorted(slices.Values(names))
	}
	return fmt.Sprintln("pending", slices.Sorted(maps.Keys(x.pending)), "folded", folded, x.partitions, x.created, c.DeletedIDs())
}

// follower keeps a copy of a map by reading only the keys that a journal names.
type follower[K comparable, V any] struct {
	seen changes.Cursor
	copy map[K]string
}

func (f *follower[K, V]) check(t *testing.T, all map[K]V, changed func(*changes.Cursor) ([]K, bool), show func(V) string) {
	t.Helper()
	keys, complete := changed(&f.seen)
	if !complete {
		f.copy = make(map[K]string)
		keys = slices.Collect(maps.Keys(all))
	}
	for _, key := range keys {
		delete(f.copy, key)
		if v, exists := all[key]; exists {
			f.copy[key] = show(v)
		}
	}
	if !maps.EqualFunc(f.copy, all, func(shown string, v V) bool { return shown == show(v) }) {
		t.Fatalf("a journal has missed a change: it named %v, and the reader has %v", keys, f.copy)
	}
}

// followers checks the three journals of a state machine.
type followers struct {
	partitions follower[TP, *Partition]
	topics     follower[uint64, *CatalogTopic]
	groups     follower[string, *consumers.Group]
}

func (f *followers) check(t *testing.T, g *Group) {
	t.Helper()
	f.partitions.check(t, g.Partitions, g.ChangedPartitions, func(p *Partition) string {
		return fmt.Sprint(p.LogStart, p.NextOffset, p.ReservedEnd, p.OpenTransactions())
	})
	if c := g.Catalog; c != nil {
		f.topics.check(t, c.Topics, c.ChangedTopics, func(t *CatalogTopic) string { return fmt.Sprint(*t) })
		f.groups.check(t, c.Consumers.Groups, c.Consumers.ChangedGroups, func(g *consumers.Group) string { return fmt.Sprint(g.Offsets, g.UpdateType()) })
	}
}

func TestTopicIsPendingUntilEveryGroupHasItsChange(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	for _, step := range []struct {
		cmd                 Command
		pending, partitions int
	}{
		{Control(KindCreateTopic, CreateTopic{Name: "t", Partitions: 2, Groups: 1}), 1, 2},
		{Control(KindTopicOpened, TopicOpened{Topic: 1, Partitions: 2}), 0, 2},
		{Control(KindAlterTopicConfig, AlterTopicConfig{Topic: 1}), 1, 2},
		{Control(KindTopicConfigured, TopicConfigured{Topic: 1, Revision: 1}), 0, 2},
		{Control(KindCreatePartitions, CreatePartitions{Topic: 1, Total: 3, Groups: 1}), 1, 3},
		{Control(KindTopicOpened, TopicOpened{Topic: 1, Partitions: 3}), 0, 3},
		{Control(KindDeleteTopic, DeleteTopic{Topic: 1}), 1, 3},
		{Control(KindTopicClosed, TopicClosed{Topic: 1}), 0, 0},
	} {
		m.applyOne(step.cmd)
		pending := len(slices.Collect(m.Catalog.PendingTopics()))
		if partitions := m.Catalog.PartitionCount(); pending != step.pending || partitions != step.partitions {
			t.Fatalf("after kind %d: %d pending topics and %d partitions", step.cmd.Kind, pending, partitions)
		}
	}
}

func TestAdoptedPartitionsFollowTheNewestOpen(t *testing.T) {
	m := newMachine(t, 1)
	adopted := &Adopted{Partitions: []AdoptedPartition{{End: 5}, {}, {End: 7}}}
	for i, step := range []struct {
		cmd  Command
		want int
	}{
		{Control(KindOpenAdopted, Open{Topic: 1, Name: "t", Total: 3, Partitions: []int32{0, 1}, Adopted: adopted}), 1},
		{Control(KindOpenAdopted, Open{Topic: 1, Name: "t", Total: 4, Partitions: []int32{0, 2, 3}, Adopted: adopted}), 2},
		{Control(KindOpenAdopted, Open{Topic: 2, Name: "u", Total: 3, Partitions: []int32{2}, Adopted: adopted}), 3},
		{Control(KindOpen, Open{Topic: 2, Name: "u", Total: 3, Partitions: []int32{0}}), 2},
		{Control(KindClose, Close{Topic: 1}), 0},
	} {
		m.applyOne(step.cmd)
		if got := reload(t, m.Group).AdoptedPartitions(); got != step.want {
			t.Fatalf("step %d: %d adopted partitions, want %d", i, got, step.want)
		}
	}
}

// Deleting a topic has always dropped every empty group, and stored logs must replay with the same result.
func TestDeletedTopicDropsUnrelatedEmptyGroups(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	m.Catalog.FeatureLevel = CoordinatorLevel
	m.applyOne(Control(KindCreateTopic, CreateTopic{Name: "t", Partitions: 1, Groups: 1}))
	c := m.Catalog
	c.entry.term = 1
	c.Consumers.Apply(c.consumersEnv(0), &consumers.BeginGeneration{Term: 1, Group: "empty", Number: 1})
	if !c.Consumers.Has("empty") {
		t.Fatal("the group was not created")
	}

	m.applyOne(Control(KindDeleteTopic, DeleteTopic{Topic: 1}))
	if c.Consumers.Has("empty") {
		t.Error("the empty group is still there")
	}
}

// The applier's state machine tracks only partitions, and drops the groups when the coordinator's level is reached.
func TestForgottenGroupsLeaveTheIndex(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	m.want("an early level", Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: CoordinatorLevel - 1, Seed: 1}), Done, 0)
	id := m.want("reserve", Control(KindReserveTopic, ReserveTopic{Name: "a"}), Done, 0).Topic
	adoption := AdoptTopic{Topic: id, Name: "a", Groups: 1, Adopted: &Adopted{Sources: []string{"h"}, Partitions: make([]AdoptedPartition, 1)},
		Offsets: []AdoptedOffset{{Group: []byte("g")}}}
	m.want("adopt", Control(KindAdoptTopic, adoption), Done, 0)
	if len(m.Catalog.Consumers.GroupsOfTopic(id)) != 1 {
		t.Fatal("the adoption has stored no offset")
	}

	m.want("the coordinator's level", Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: CoordinatorLevel}), Done, 0)
	if groups := m.Catalog.Consumers.GroupsOfTopic(id); len(groups) > 0 {
		t.Fatalf("the index still has %q", groups)
	}
	reload(t, m.Group)
}
