package fsm

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm/consumers"
	"lockstep/kafkawire"
)

const seedA = TopicSeed(0x1122334455667788)

// The feature level only rises, and the first seed stays. A state's format version contains
// the level, so that older builds refuse it as unknown.
func TestFeatureLevel(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	if v := m.Encode()[3]; v != accessStateVersion {
		t.Errorf("a state of level 0 has version %d: older builds cannot read it", v)
	}
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: 1}), "needs a seed")
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: 1, Seed: 1 << 63}), "needs a seed")
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: 1, Seed: seedA}), "")
	if m.Catalog.Version != m.Index {
		t.Error("readers of the catalog do not notice")
	}
	for _, level := range []int{1, 0, -1} {
		expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: level, Seed: seedA + 1}), "")
	}
	if c := m.Catalog; c.FeatureLevel != 1 || c.TopicSeed != seedA || c.Version == m.Index {
		t.Errorf("level %d, seed %x, version %d", c.FeatureLevel, c.TopicSeed, c.Version)
	}
	if v := m.Encode()[3]; v != placesStateVersion+1 {
		t.Errorf("a state of level 1 has version %d", v)
	}
	if c := reload(t, m.Group).Catalog; c.FeatureLevel != 1 || c.TopicSeed != seedA {
		t.Errorf("a snapshot has level %d, seed %x", c.FeatureLevel, c.TopicSeed)
	}
}

// A node stops at an unknown feature level, whatever else the newer build wrote.
func TestUnknownFeatureLevelIsRefused(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	raw := EncodeEntry(0, []Command{{Kind: KindRaiseFeatureLevel, Body: fmt.Appendf(nil, `{"level":%d,"seed":5,"more":true}`, FeatureLevel+1)}})
	if _, err := m.Apply(1, raw); !errors.Is(err, ErrUnknownCommand) || !strings.Contains(err.Error(), fmt.Sprintf("feature level %d", FeatureLevel+1)) {
		t.Errorf("%v", err)
	}
	raw = EncodeEntry(0, []Command{{Kind: KindRaiseFeatureLevel, Body: []byte(`{"level":1,"seed":5,"more":true}`)}})
	if _, err := m.Apply(1, raw); !errors.Is(err, ErrCorruptEntry) {
		t.Errorf("%v", err)
	}
}

// TestLeveledStateFormat compares the bytes of states with feature levels.
func TestLeveledStateFormat(t *testing.T) {
	g := fullState(t)
	g.Catalog.FeatureLevel, g.Catalog.TopicSeed = 1, seedA
	compareWithFile(t, g, "testdata/state-v5.hex")

	g.Catalog.FeatureLevel, g.Catalog.entry.term = ConsumerProtocolLevel, 3
	begin := consumers.BeginGeneration{Term: 3, Group: "classic", Number: 4, Roster: twoMembers()}
	assign := consumers.AssignGeneration{Term: 3, Group: "classic", Number: 4, Assignments: [][]byte{{1, 2}, {}}}
	for _, cmd := range []Command{Binary(&begin), Binary(&assign), Binary(epochUpdate(3))} {
		if r, err := g.ApplyInTerm(3, g.Index+1, EncodeEntry(0, []Command{cmd})); err != nil || r[0].Verdict != Done {
			t.Fatalf("%+v %v", r, err)
		}
	}
	compareWithFile(t, g, "testdata/state-v7.hex")

	g.Catalog.FeatureLevel = IdentityLevel
	users := AlterUsers{Changes: []EncryptedUser{{User: kafkawire.User{Name: "a", Mechanism: 2}, Encrypted: []byte{1, 2, 3}}, {User: kafkawire.User{Name: "b", Mechanism: 1}}}}
	if r, err := g.ApplyInTerm(3, g.Index+1, EncodeEntry(0, []Command{Control(KindAlterUsers, users)})); err != nil || r[0].Verdict != Done {
		t.Fatalf("%+v %v", r, err)
	}
	for _, p := range g.Partitions {
		p.expiredBelow = uint64(ClientProducerBase)
	}
	compareWithFile(t, g, "testdata/state-v8.hex")

	g.Catalog.FeatureLevel = RetentionLevel
	m := &machine{t: t, Group: g}
	m.applyOne(Control(KindKeepSpans, KeepSpans{}))
	for _, tp := range slices.SortedFunc(maps.Keys(g.Partitions), TP.Compare) {
		m.entry(1500, AppendCommand(tp, stamped(1_700_000_000_000, 10)), AppendCommand(tp, stamped(-1, 20)))
	}
	compareWithFile(t, g, "testdata/state-v9.hex")

	g.Catalog.FeatureLevel = MergeLevel
	compareWithFile(t, g, "testdata/state-v10.hex")
}

func readHex(t *testing.T, file string) []byte {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func compareWithFile(t *testing.T, g *Group, file string) {
	t.Helper()
	if got := g.Encode(); !bytes.Equal(got, readHex(t, file)) {
		t.Fatalf("%s has other bytes than a state of this build:\n%x", file, got)
	}
	if dump(reload(t, g)) != dump(g) {
		t.Error("the state does not come back")
	}
}

func TestTopicIDs(t *testing.T) {
	if id := TopicSeed(0).ID(7); id != [16]byte{} {
		t.Errorf("without a seed topic 7 has the id %x", id)
	}
	id := seedA.ID(7)
	if want := "11223344556677880000000000000007"; hex.EncodeToString(id[:]) != want {
		t.Errorf("topic 7 has the id %x, want %s", id, want)
	}
	if got := seedA.Topic(id); got != 7 {
		t.Errorf("the id of topic 7 is that of %d", got)
	}
	for _, s := range []TopicSeed{0, seedA + 1} {
		if got := s.Topic(id); got != 0 {
			t.Errorf("seed %x: the id of another cluster is topic %d", s, got)
		}
	}
	if got := TopicSeed(0).Topic([16]byte{15: 7}); got != 0 {
		t.Errorf("without a seed an id is topic %d", got)
	}
}
