package fsm

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

// recreated creates a topic, deletes it and creates it again.
func recreated(m *machine, name string) *CatalogTopic {
	m.t.Helper()
	create := Control(KindCreateTopic, CreateTopic{Name: name, Partitions: 1, Groups: 1})
	id := m.want("create", create, Done, 0).Topic
	m.want("delete", Control(KindDeleteTopic, DeleteTopic{Topic: id}), Done, 0)
	m.want("closed", Control(KindTopicClosed, TopicClosed{Topic: id}), Done, 0)
	return m.Catalog.Topics[m.want("create again", create, Done, 0).Topic]
}

// From feature level 1 on a topic knows that a deleted one had its name. The catalog
// remembers the newest names.
func TestRecreatedTopic(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	if top := recreated(m, "early"); top.Recreated || len(m.Catalog.names.deleted) != 0 {
		t.Errorf("at level 0: %+v, %q", top, m.Catalog.names.deleted)
	}
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: 1, Seed: seedA}), "")
	if top := recreated(m, "late"); !top.Recreated {
		t.Errorf("%+v", top)
	}
	if dump(reload(t, m.Group)) != dump(m.Group) {
		t.Error("the state does not come back")
	}
	for i := range MaxDeletedNames {
		m.Catalog.noteDeletedName(fmt.Sprint(i))
	}
	if n := len(m.Catalog.names.deleted); n != MaxDeletedNames || m.Catalog.names.deleted[0] != "0" {
		t.Errorf("%d names, the first is %q", n, m.Catalog.names.deleted[0])
	}
}

// Producers of the deleted topic continue with the new one. Then the usual rules hold.
func TestProducersOfARecreatedTopic(t *testing.T) {
	m := newMachine(t, 1)
	m.applyOne(Control(KindOpen, Open{CatalogIndex: 1, Topic: testTP.Topic, Name: "t", Total: 4, Partitions: []int32{testTP.Partition}, Recreated: true}))
	const pid = ClientProducerBase
	for _, tt := range []struct {
		seq     int32
		verdict Verdict
		code    int16
	}{{41, Appended, 0}, {41, Duplicate, 0}, {43, Rejected, kerr.OutOfOrderSequenceNumber.Code}, {42, Appended, 0}, {40, Rejected, kerr.OutOfOrderSequenceNumber.Code}} {
		if r := m.send(batchSpec{pid: pid, seq: tt.seq}); r.Verdict != tt.verdict || r.Code != tt.code {
			t.Errorf("sequence %d: verdict %d, code %d", tt.seq, r.Verdict, r.Code)
		}
	}
}

func TestCollidingNames(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	create := func(name string) Command {
		return Control(KindCreateTopic, CreateTopic{Name: name, Partitions: 1, Groups: 1})
	}
	m.want("one", create("a.b_c"), Done, 0)
	m.want("at level 0, as ever", create("a.b.c"), Done, 0)
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: 1, Seed: seedA}), "")
	if r := m.want("the same to Kafka", create("a_b_c"), Rejected, kerr.InvalidTopicException.Code); r.Message == "" {
		t.Error("no reason")
	}
	m.want("another", create("a-b-c"), Done, 0)
	m.want("a longer one", create("a_b_c_"), Done, 0)
}

// No number of later deletions makes a deleted topic look like one from before Lockstep.
func TestForgottenNameMayBeDeleted(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: WitnessLevel, Seed: seedA}), "")
	m.want("the brokers' topics", Control(KindNoteBrokerTopics, NoteBrokerTopics{Waiting: []string{"waits"}}), Done, 0)
	for i := range MaxDeletedNames + 1 {
		if i < MaxDeletedNames && m.Catalog.MayBeDeleted("other") {
			t.Fatalf("an unknown name, after %d deletions", i)
		}
		id := m.want("create", Control(KindCreateTopic, CreateTopic{Name: fmt.Sprint(i), Partitions: 1, Groups: 1}), Done, 0).Topic
		for _, step := range []Command{Control(KindDeleteTopic, DeleteTopic{Topic: id}), Control(KindTopicClosed, TopicClosed{Topic: id})} {
			m.want("delete", step, Done, 0)
			if first, waits := m.Catalog.MayBeDeleted("0"), m.Catalog.MayBeDeleted("waits"); !first || waits {
				t.Fatalf("at deletion %d: the first %t, the one that waits %t", i, first, waits)
			}
		}
	}
	if m.Catalog.DeletedName("0") {
		t.Error("no name was forgotten")
	}
}
