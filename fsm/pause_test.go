package fsm

import (
	"bytes"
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
	if m.rules(testTP, 8).paused || !m.rules(testTP, 9).paused {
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

// deletedForRestore returns a catalog in which a restore has deleted topic t, and that topic's id.
func deletedForRestore(t *testing.T, batches LastBatches) (*machine, uint64) {
	m := catalogAtLevel(t, PauseLevel)
	do := func(kind Kind, body any) Result { return m.want("a step of the restore", Control(kind, body), Done, 0) }
	id := do(KindCreateTopic, CreateTopic{Name: "t", Partitions: 2, Groups: 1}).Topic
	do(KindPauseTopic, PauseTopic{Topic: id, Pause: &Pause{Node: 1}})
	do(KindTopicConfigured, TopicConfigured{Topic: id, Revision: 1})
	do(KindDeleteTopic, DeleteTopic{Topic: id, ForRestore: &ForRestore{Revision: 1, Partitions: 2, Sources: []RestoreSource{{Topic: id}}, LastBatches: batches}})
	m.Group = reload(t, m.Group)
	do(KindTopicClosed, TopicClosed{Topic: id, Ends: []int64{9, 0}})
	m.Group = reload(t, m.Group)
	return m, id
}

// openRestored adopts topic t with the offsets 2 to 8 of the deleted topic at 12 to 18, and returns its first partition.
func (m *machine) openRestored(deleted uint64) TP {
	id := m.want("reserve", Control(KindReserveTopic, ReserveTopic{Name: "t"}), Done, 0).Topic
	m.want("adopt", Control(KindAdoptTopic, AdoptTopic{Topic: id, Name: "t", Groups: 1, RestoredFrom: "point",
		Adopted:   &Adopted{Sources: []string{"copy"}, Partitions: []AdoptedPartition{{End: 19}, {}}},
		Continues: &Continued{Topic: deleted, Shifts: []int64{10, 0}}}), Done, 0)
	topic := m.Catalog.Topics[id]
	m.want("open", Control(topic.OpenKind(), topic.Open(m.Index, []int32{0, 1})), Done, 0)
	m.want("opened", Control(KindTopicOpened, TopicOpened{Topic: id, Partitions: 2}), Done, 0)
	return TP{Topic: id}
}

func TestRestoredPartitionRecognizesRetries(t *testing.T) {
	const producer, removed, skipping = ClientProducerBase + 1, ClientProducerBase + 2, ClientProducerBase + 3
	batches := LastBatches{0: {{Producer: removed, Count: 2}, {Producer: producer, Count: 1, Offset: 2},
		{Producer: skipping, Sequence: 7, Count: 1, Offset: 3}, {Producer: producer, Sequence: 1, Count: 3, Offset: 6}}}

	m, deleted := deletedForRestore(t, batches)
	wantRewritten := func(want ...RewrittenTopic) {
		t.Helper()
		if got := m.Catalog.RewrittenTopics(); !slices.Equal(got, want) {
			t.Errorf("the topics that are written again are %+v", got)
		}
	}
	wantRewritten(RewrittenTopic{Name: "t", KafkaID: m.Catalog.TopicSeed.ID(deleted), Partitions: 2})
	tp := m.openRestored(deleted)
	wantRewritten()
	m.Group = reload(t, m.Group)
	for _, step := range []struct {
		batch   batchSpec
		verdict Verdict
		offset  int64
	}{
		{batchSpec{pid: removed, count: 2}, Duplicate, 10}, // its records were deleted before the restore
		{batchSpec{pid: producer}, Duplicate, 12},
		{batchSpec{pid: producer, seq: 1, count: 3}, Duplicate, 16},
		{batchSpec{pid: producer, seq: 4}, Appended, 19},
		{batchSpec{pid: removed, seq: 2}, Appended, 20},
		{batchSpec{pid: skipping, seq: 12}, Appended, 21}, // it has given up some batches while the topic was away
		{batchSpec{pid: skipping, seq: 14}, Rejected, 0},
		{batchSpec{pid: producer, seq: 6}, Rejected, 0},
	} {
		if r := m.applyOne(AppendCommand(tp, makeBatch(step.batch))); r.Verdict != step.verdict || r.BaseOffset != step.offset {
			t.Errorf("%+v gets %+v", step.batch, r)
		}
	}
	if bytes.Contains(m.Encode(), []byte("last_batches")) {
		t.Error("the state keeps the batches after the topic is open")
	}

	m, deleted = deletedForRestore(t, batches)
	m.want("the name is free", Control(KindNoteBrokerTopics, NoteBrokerTopics{}), Done, 0)
	wantRewritten()
	if r := m.applyOne(AppendCommand(m.openRestored(deleted), makeBatch(batchSpec{pid: producer}))); r.Verdict != Appended {
		t.Errorf("a producer that has seen the deletion, and begins again, gets %+v", r)
	}
}

func TestLastBatchesAreThoseOfRecentProducers(t *testing.T) {
	m := openMachine(t)
	m.send(batchSpec{pid: 4})
	for range ProducerProtectionMs/MaxElapsedMs + 1 {
		m.entry(MaxElapsedMs)
	}
	m.send(batchSpec{pid: 5})
	m.send(batchSpec{pid: 6, count: 2})
	m.send(batchSpec{pid: 5, seq: 1})

	want := []AdoptedBatch{{Producer: 5, Count: 1, Offset: 1}, {Producer: 6, Count: 2, Offset: 2}, {Producer: 5, Sequence: 1, Count: 1, Offset: 4}}
	if got := m.LastBatches(testTP.Topic); got.Count() != len(want) || !slices.Equal(got[testTP.Partition], want) {
		t.Errorf("the last batches are %+v", got)
	}
}
