package fsm

import (
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
)

// oneNodeWithTopic returns the catalog of a cluster of one, and its live topic.
func oneNodeWithTopic(t *testing.T, level int) (*machine, *CatalogTopic) {
	m := catalogAt(t, level)
	m.Catalog.setNode(CatalogNode{ID: 1})
	create := CreateTopic{Name: "orders", Partitions: 2, Groups: 3, Config: map[string]string{"retention.ms": "5"}}
	id := m.want("create", Control(KindCreateTopic, create), Done, 0).Topic
	m.want("opened", Control(KindTopicOpened, TopicOpened{Topic: id, Partitions: 2}), Done, 0)
	return m, m.Catalog.Topics[id]
}

func readoption(m *machine, old *CatalogTopic) AdoptTopic {
	id := m.want("reserve", Control(KindReserveTopic, ReserveTopic{Name: old.Name, Replaces: old.ID}), Done, 0).Topic
	return AdoptTopic{Topic: id, Name: old.Name, Groups: 3, Adopted: &Adopted{Sources: []string{"a"}, Partitions: []AdoptedPartition{{End: 5}}},
		Replaces: &Replaced{Topic: old.ID, UsedBelow: map[int32]int64{0: 9}}}
}

func TestReadoptedTopicKeepsWhatClientsKnow(t *testing.T) {
	m, old := oneNodeWithTopic(t, ReadoptLevel)
	c, env := m.Catalog, m.Catalog.consumersEnv(0)
	c.Consumers.AdoptOffset(env, "g", consumers.OffsetToCommit{TP: TP{Topic: old.ID, Partition: 1}, Offset: 4})
	m.want("adopt", Control(KindAdoptTopic, readoption(m, old)), Done, 0)

	now := reload(t, m.Group).Catalog.TopicByName("orders")
	if now.ID == old.ID || !c.WasDeleted(old.ID) || c.DeletedName("orders") || !c.ReplacesTopic() {
		t.Errorf("topic %d did not take the place of topic %d", now.ID, old.ID)
	}
	if now.KafkaID(c.TopicSeed) != old.KafkaID(c.TopicSeed) || !maps.Equal(now.Config, old.Config) {
		t.Errorf("the topic %+v became %+v", old, now)
	}
	if !slices.Equal(now.Groups, old.Groups) || now.HighestEpoch(7) <= old.HighestEpoch(7) {
		t.Errorf("the epochs of %+v are not above those of %+v", now, old)
	}
	if offsets := c.Consumers.Groups["g"].Offsets; len(offsets) != 1 || offsets[TP{Topic: now.ID, Partition: 1}].Offset != 4 {
		t.Errorf("the committed offsets are %v", offsets)
	}
	offline := RewrittenTopic{Name: "orders", KafkaID: old.KafkaID(c.TopicSeed), Partitions: 2}
	if got := c.RewrittenTopics(); !slices.Equal(got, []RewrittenTopic{offline}) {
		t.Errorf("until the topic is open, clients are shown %+v", got)
	}

	m.want("opened", Control(KindTopicOpened, TopicOpened{Topic: now.ID, Partitions: 2}), Done, 0)
	if c.ReplacesTopic() || c.RewrittenTopics() != nil {
		t.Error("the catalog remembers the old topic after the new one is open")
	}
}

func TestStagedOffsetsMoveWithTheirTopic(t *testing.T) {
	m, old := oneNodeWithTopic(t, ReadoptLevel)
	c, env := m.Catalog, m.Catalog.consumersEnv(0)
	var staging consumers.Staging
	staging.Add("g")
	c.Consumers.Stage(env, staging, "g", []consumers.OffsetToCommit{{TP: TP{Topic: old.ID}, Offset: 3}})
	id := m.want("adopt", Control(KindAdoptTopic, readoption(m, old)), Done, 0).Topic

	c.Consumers.CommitStaged(env, staging)
	if offsets := c.Consumers.Groups["g"].Offsets; len(offsets) != 1 || offsets[TP{Topic: id}].Offset != 3 {
		t.Errorf("the transaction has committed %v", offsets)
	}
}

func TestOnlyOneNodeReplacesItsLiveTopic(t *testing.T) {
	m, old := oneNodeWithTopic(t, ReadoptLevel-1)
	m.want("an older level", Control(KindReserveTopic, ReserveTopic{Name: old.Name, Replaces: old.ID}), Rejected, kerr.InvalidRequest.Code)

	m, old = oneNodeWithTopic(t, ReadoptLevel)
	command := readoption(m, old)
	plain := command
	plain.Replaces = nil
	m.want("without Replaces", Control(KindAdoptTopic, plain), Rejected, kerr.TopicAlreadyExists.Code)
	m.Catalog.setNode(CatalogNode{ID: 2, State: NodeJoining})
	m.want("while a node joins", Control(KindAdoptTopic, command), Rejected, kerr.InvalidRequest.Code)
	m.Catalog.setNode(CatalogNode{ID: 2, State: NodeGone})
	m.want("delete", Control(KindDeleteTopic, DeleteTopic{Topic: old.ID}), Done, 0)
	m.want("during the deletion", Control(KindAdoptTopic, command), Rejected, kerr.InvalidRequest.Code)
}

func TestGapAfterAdoptionIsLeftOnce(t *testing.T) {
	m, old := oneNodeWithTopic(t, ReadoptLevel)
	topic := m.Catalog.Topics[m.want("adopt", Control(KindAdoptTopic, readoption(m, old)), Done, 0).Topic]
	m.want("open", Control(topic.OpenKind(), topic.Open(m.Index, []int32{0})), Done, 0)
	for range 2 {
		m.want("skip", Control(KindReserveOffsets, ReserveOffsets{Reservations: topic.ReservationsAfterAdoption()[topic.Groups[0]]}), Done, 0)
	}
	if p := m.Partitions[TP{Topic: topic.ID}]; p.NextOffset != 5 || p.FirstNewOffset() != topic.Replaces.UsedBelow[0] {
		t.Errorf("the log ends at %d, and continues at %d", p.NextOffset, p.FirstNewOffset())
	}
}

func TestRememberedBatchesDetectRetriesInTheNewPartition(t *testing.T) {
	old := openMachine(t)
	batches := []batchSpec{{pid: ClientProducerBase, count: 2}, {pid: ClientProducerBase, seq: 2, count: 3}}
	for _, b := range batches {
		old.send(b)
	}

	log := AdoptedPartition{End: 6, Senders: old.Partitions[testTP].RememberedBatches()}
	for own, want := range map[bool]Verdict{true: Duplicate, false: Appended} {
		m := newMachine(t, 1)
		adopted := &Adopted{Sources: []string{"a"}, Partitions: []AdoptedPartition{{}, {}, {}, log}, OwnProducers: own}
		m.applyOne(Control(KindOpenAdopted, Open{Topic: testTP.Topic, Name: "t", Total: 4, Partitions: []int32{testTP.Partition}, Adopted: adopted}))
		if r := m.send(batches[1]); r.Verdict != want || own && r.BaseOffset != 2 {
			t.Errorf("with OwnProducers %t, a retry gets %+v", own, r)
		}
	}
}
