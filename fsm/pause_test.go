package fsm

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestPausedPartitionTakesOnlyDuplicates(t *testing.T) {
	m := openMachine(t)
	first := batchSpec{pid: 5}
	m.send(first)
	m.applyOne(Control(KindConfig, Config{CatalogIndex: 2, Topic: testTP.Topic, Revision: 1, Pause: &Pause{Node: 1, TransactionsBelow: 9}}))
	m.Group = reload(t, m.Group)

	if r := m.send(first); r.Verdict != Duplicate || r.BaseOffset != 0 {
		t.Errorf("a retry gets %+v", r)
	}
	for _, next := range []batchSpec{{pid: 5, seq: 1}, {pid: 6}, {}} {
		if r := m.send(next); r.Verdict != Rejected || r.Code != kerr.NotEnoughReplicas.Code {
			t.Errorf("%+v gets %+v", next, r)
		}
	}
	if m.isPaused(testTP.Topic, 8) || !m.isPaused(testTP.Topic, 9) {
		t.Error("only the transactions below the limit may write")
	}

	m.applyOne(Control(KindConfig, Config{CatalogIndex: 3, Topic: testTP.Topic, Revision: 2}))
	if r := m.send(batchSpec{pid: 5, seq: 1}); r.Verdict != Appended || r.BaseOffset != 1 {
		t.Errorf("after the pause, the producer gets %+v", r)
	}
}

func TestRestoreDeletesOnlyATopicThatHasStayedPaused(t *testing.T) {
	c := withWitness(t)
	c.do("", KindCreateTopic, CreateTopic{Name: "t", Partitions: 1, Groups: 1})
	id := c.Catalog.TopicByName("t").ID
	pause := PauseTopic{Topic: id, Pause: &Pause{Node: 1}}
	c.do("feature level 15", KindPauseTopic, pause)
	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: PauseLevel, Seed: seedA, HashKey: "key"})

	sources := []RestoreSource{{Topic: id, First: "a", Last: "b"}}
	deletion := func(revision uint64, partitions int32) DeleteTopic {
		return DeleteTopic{Topic: id, ForRestore: &ForRestore{Revision: revision, Partitions: partitions, Sources: sources}}
	}
	wantRestoring := func(want bool, when string) {
		if got := c.Catalog.RestoresTopicInUse(); got != want {
			t.Errorf("%s, a restore is under way: %t", when, got)
		}
	}
	wantRestoring(false, "before the pause")
	const refused = "has changed since"
	c.do(refused, KindDeleteTopic, deletion(0, 1))
	c.do("", KindPauseTopic, pause)
	c.do("node 1 restores", KindPauseTopic, PauseTopic{Topic: id, Pause: &Pause{Node: 2}})
	c.do(refused, KindDeleteTopic, deletion(1, 1)) // the groups do not have the pause yet
	c.do("", KindTopicConfigured, TopicConfigured{Topic: id, Revision: 1})
	c.do("", KindPauseTopic, PauseTopic{Topic: id})
	c.do("", KindPauseTopic, pause)
	c.do("", KindTopicConfigured, TopicConfigured{Topic: id, Revision: 3})
	c.do(refused, KindDeleteTopic, deletion(1, 1))
	c.do(refused, KindDeleteTopic, deletion(3, 2))

	wantRestoring(true, "during the pause")
	c.do("", KindDeleteTopic, deletion(3, 1))
	wantRestoring(true, "during the deletion")
	c.do("", KindTopicClosed, TopicClosed{Topic: id, Ends: []int64{4}})
	wantRestoring(true, "after the deletion")
	catalog := reload(t, c.Group).Catalog
	if ends := catalog.FinalEnds(); !slices.Equal(ends[0].RestoreSources, sources) || !slices.Equal(catalog.Adoption.Waiting, []string{"t"}) {
		t.Errorf("the catalog has %+v, and clients wait for %q", ends, catalog.Adoption.Waiting)
	}
}
