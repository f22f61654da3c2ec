package fsm

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
)

func catalogAt(t *testing.T, level int) *machine {
	t.Helper()
	m := newMachine(t, CatalogGroup)
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: level, Seed: seedA}), "")
	return m
}

// adoption returns the command that adopts a topic whose two partitions had the epochs 3 and 7 on their broker.
func adoption(m *machine, name string, offset int32) Command {
	id := m.want("reserve", Control(KindReserveTopic, ReserveTopic{Name: name}), Done, 0).Topic
	return Control(KindAdoptTopic, AdoptTopic{Topic: id, Name: name, Groups: 1, EpochOffset: offset, KnownAs: &KnownAs{ID: [16]byte{9}, Epochs: []int32{3, 7}},
		Adopted: &Adopted{Sources: []string{"a"}, Partitions: make([]AdoptedPartition, 2)}})
}

func deleteInTerm(m *machine, name string, term uint64) {
	id := m.Catalog.TopicByName(name).ID
	m.want("delete", Control(KindDeleteTopic, DeleteTopic{Topic: id, Term: term}), Done, 0)
	m.want("closed", Control(KindTopicClosed, TopicClosed{Topic: id}), Done, 0)
}

func createdOffset(m *machine, name string) int32 {
	id := m.want("create", Control(KindCreateTopic, CreateTopic{Name: name, Partitions: 1, Groups: 1}), Done, 0).Topic
	return m.Catalog.Topics[id].EpochOffset
}

// Older releases of librdkafka keep a partition's epoch when its topic is deleted.
func TestEpochsContinueUnderTheSameName(t *testing.T) {
	m := catalogAt(t, RisingEpochsLevel)
	m.want("adopt", adoption(m, "orders", 0), Done, 0)
	deleteInTerm(m, "orders", 20)
	if !m.Catalog.DeletedIDs()[[16]byte{9}] {
		t.Error("the id of the deleted topic is not remembered")
	}
	if dump(reload(t, m.Group)) != dump(m.Group) {
		t.Error("the state does not come back")
	}
	if same, other := createdOffset(m, "orders"), createdOffset(m, "other"); same != 28 || other != 0 {
		t.Errorf("the epochs begin above %d under the same name, and above %d under another", same, other)
	}
	expect(t, m.inTerm(1, Binary(&consumers.BeginGeneration{Term: 1, Group: "g", Number: 1, Roster: twoMembers()})), "")
	m.inTerm(2, recoverWithEnds())
	// The file also lists the clients that the recovery has removed, which this build reads past.
	if stored, err := DecodeGroup(readHex(t, "testdata/state-v17-epochs.hex")); err != nil || dump(stored) != dump(m.Group) {
		t.Fatalf("the stored state differs from that of this build: %v", err)
	}

	for _, restore := range []struct{ asked, want int32 }{{0, 50}, {500, 500}} {
		deleteInTerm(m, "orders", 21)
		m.want("restore", adoption(m, "orders", restore.asked), Done, 0)
		if got := m.Catalog.TopicByName("orders").EpochOffset; got != restore.want {
			t.Errorf("a restore that asks for %d gets %d, want %d", restore.asked, got, restore.want)
		}
	}

	deleteInTerm(m, "orders", 1<<40)
	if got := createdOffset(m, "orders"); got != 0 {
		t.Errorf("after the highest offset, the epochs begin above %d", got)
	}
}

func TestNewTopicsBeginAtEpochOne(t *testing.T) {
	for level, want := range map[int]int32{epochOneLevel - 1: 0, epochOneLevel: 1} {
		m := catalogAt(t, level)
		if got := createdOffset(m, "orders"); got != want {
			t.Errorf("level %d: a new topic begins at epoch %d, want %d", level, got, want)
		}
		deleteInTerm(m, "orders", 1<<40)
		if got := createdOffset(m, "orders"); got != want {
			t.Errorf("level %d: after the highest offset, a topic begins at epoch %d, want %d", level, got, want)
		}
		m.want("adopt", adoption(m, "adopted", 0), Done, 0)
		if got := m.Catalog.TopicByName("adopted").EpochOffset; got != 0 {
			t.Errorf("level %d: the epochs of an adopted topic rise by %d", level, got)
		}
		if dump(reload(t, m.Group)) != dump(m.Group) {
			t.Errorf("level %d: the state does not come back", level)
		}
	}
}

func TestEpochOffsetsNeedTheirLevel(t *testing.T) {
	m := catalogAt(t, RisingEpochsLevel-1)
	m.want("restore", adoption(m, "orders", 5), Rejected, kerr.InvalidRequest.Code)
	m.want("adopt", adoption(m, "orders", 0), Done, 0)
	deleteInTerm(m, "orders", 0)
	if offset := createdOffset(m, "orders"); offset != 0 || m.Catalog.state().DeletedTopics != nil {
		t.Errorf("the state has offset %d and %v, which an older node cannot read", offset, m.Catalog.state().DeletedTopics)
	}
}

func TestDeletedTopicsAreForgottenWithTheirNames(t *testing.T) {
	m := catalogAt(t, RisingEpochsLevel)
	for i := range MaxDeletedNames + 10 {
		createdOffset(m, fmt.Sprint(i))
		deleteInTerm(m, fmt.Sprint(i), 1)
	}
	if n := len(m.Catalog.DeletedIDs()); n != MaxDeletedNames {
		t.Errorf("%d deleted topics are remembered", n)
	}
}
