package fsm

import (
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm/consumers"
)

func TestDigestTellsAppliedEntriesApart(t *testing.T) {
	openOrders := Control(KindOpen, Open{Topic: testTP.Topic, Name: "orders", Total: 4, Partitions: []int32{testTP.Partition}})
	seen := make(map[uint64]string)
	for name, apply := range map[string]func(*machine){
		"nothing":        func(m *machine) { m.entry(0, Control(KindExpireProducers, ExpireProducers{})) },
		"time":           func(m *machine) { m.entry(1, Control(KindExpireProducers, ExpireProducers{})) },
		"a record":       func(m *machine) { m.send(batchSpec{fill: 1, size: 8}) },
		"another record": func(m *machine) { m.send(batchSpec{fill: 2, size: 8}) },
		"a deletion":     func(m *machine) { m.applyOne(Control(KindDeleteTopic, DeleteTopic{Topic: 1})) },
		"a topic": func(m *machine) {
			m.applyOne(Control(KindCreateTopic, CreateTopic{Name: "a", Partitions: 1, Groups: 1}))
		},
		"another topic": func(m *machine) {
			m.applyOne(Control(KindCreateTopic, CreateTopic{Name: "b", Partitions: 1, Groups: 1}))
		},
		"an offset":      func(m *machine) { m.commit("g", m.Catalog.Coordinators[5].Epoch, 1) },
		"another offset": func(m *machine) { m.commit("g", m.Catalog.Coordinators[5].Epoch, 2) },
		"producer ids":   func(m *machine) { m.applyOne(Control(KindAllocateProducers, AllocateProducers{Count: 1})) },
		"a node": func(m *machine) {
			m.applyOne(Control(KindRegisterNode, RegisterNode{CatalogNode{ID: 1, Incarnation: "a"}}))
		},
	} {
		m := offsetsMachine(t)
		m.applyOne(openOrders)
		apply(m)
		if other, same := seen[m.Digest()]; same {
			t.Errorf("%s and %s have one digest", name, other)
		}
		seen[m.Digest()] = name

		if restored, err := DecodeGroup(m.Encode()); err != nil || restored.Digest() != m.Digest() {
			t.Errorf("%s: a snapshot changes the digest: %v", name, err)
		}
	}
}

// Nodes of different releases compare their digests. If this test fails, raise DigestVersion.
func TestDigestOfStoredStatesIsPinned(t *testing.T) {
	var all digest
	for version := range strings.FieldsSeq("1 2 3 5 7 8 9 10 11 12 12-epochs 13 13-shares 14 15-authorizer") {
		text, err := os.ReadFile("testdata/state-v" + version + ".hex")
		if err != nil {
			t.Fatal(err)
		}
		raw, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
		if err != nil {
			t.Fatal(err)
		}
		g, err := DecodeGroup(raw)
		if err != nil {
			t.Fatal(err)
		}
		all = all.add(g.Digest())
	}

	if got, want := fmt.Sprintf("%d:%x", DigestVersion, all), "1:30de329f479a3fd5"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestDifferenceNamesWhatTheBrokerHoldsWrongly(t *testing.T) {
	wrong, right := openMachine(t), openMachine(t)
	wrong.send(batchSpec{fill: 1, size: 8})
	right.send(batchSpec{fill: 1, size: 8})
	if d := wrong.DifferenceFrom(right.Group); len(d.Partitions)+len(d.Topics) > 0 {
		t.Errorf("equal states differ in %+v", d)
	}

	wrong.entry(0, AppendCommand(testTP, makeBatch(batchSpec{fill: 2, size: 8})),
		Control(KindOpen, Open{CatalogIndex: 2, Topic: 9, Name: "lone", Total: 1, Partitions: []int32{0}}))
	right.send(batchSpec{fill: 3, size: 8})
	d := wrong.DifferenceFrom(right.Group)
	if !slices.Equal(d.Partitions, []TP{testTP}) || !maps.Equal(d.Topics, map[uint64]string{9: "lone"}) {
		t.Errorf("the difference is %+v", d)
	}
	if got := wrong.ContradictedBy(right.Group); !slices.Equal(got, []TP{testTP}) {
		t.Errorf("another record at the same offset contradicts %v", got)
	}
}

func TestLaterStateOfTheSameLogContradictsNothing(t *testing.T) {
	m := openMachine(t)
	var earlier []*Group
	for range 5 {
		before := m.Partitions[testTP].Hash
		r := m.send(batchSpec{size: HashPointBytes / 2})
		earlier = append(earlier, m.OnlyPartition(testTP))
		if len(earlier) == 3 {
			if got := m.applyOne(m.truncateAt(m.Index, r, before)); got.Verdict != Done {
				t.Fatalf("truncate: %+v", got)
			}
		}

		for _, g := range earlier {
			if got := g.ContradictedBy(m.Group); len(got) > 0 {
				t.Errorf("index %d contradicts index %d", m.Index, g.Index)
			}
		}
	}
}

// BenchmarkDigest hashes a group with 5,000 partitions, as many topics, and 100,000 committed offsets.
func BenchmarkDigest(b *testing.B) {
	m := newMachine(b, CatalogGroup)
	offsets := make(map[TP]consumers.CommittedOffset)
	for id := uint64(1); id <= 5000; id++ {
		name := fmt.Sprint("topic-", id)
		m.entry(0, Control(KindCreateTopic, CreateTopic{Name: name, Partitions: 1, Groups: 1}),
			Control(KindOpen, Open{Topic: id, Name: name, Total: 1, Partitions: []int32{0}}))
		offsets[TP{Topic: id}] = consumers.CommittedOffset{Offset: 1}
	}
	for i := range 20 {
		m.Catalog.Consumers.Groups[fmt.Sprint("group-", i)] = &consumers.Group{Offsets: maps.Clone(offsets)}
	}

	for b.Loop() {
		m.Digest()
	}
}
