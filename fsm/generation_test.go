package fsm

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
)

// generationsMachine returns a catalog that coordinates consumer groups. It has a topic
// with id 1 and three partitions.
func generationsMachine(t testing.TB) *machine {
	m := newMachine(t, CatalogGroup)
	m.applyOne(Control(KindCreateTopic, CreateTopic{Name: "orders", Partitions: 3, Groups: 2}))
	m.Catalog.FeatureLevel, m.Catalog.TopicSeed = CoordinatorLevel, 1
	return m
}

// in applies a command in an entry of a term.
func (m *machine) in(term uint64, cmd Command) Result {
	m.t.Helper()
	r, err := m.ApplyInTerm(term, m.Index+1, EncodeEntry(0, []Command{cmd}))
	if err != nil {
		m.t.Fatal(err)
	}
	m.reread()
	return r[0]
}

// reread checks that the consumer groups are the same after a snapshot.
func (m *machine) reread() {
	m.t.Helper()
	b := m.Catalog.Consumers.AppendTo(nil, m.Catalog.consumersEnv(m.ClockMs))
	r := newReader(b)
	c := newCatalog()
	c.FeatureLevel, c.Topics = m.Catalog.FeatureLevel, m.Catalog.Topics
	c.Consumers.Read(&r.Reader, c.consumersEnv(m.ClockMs))
	if r.End() != nil {
		m.t.Fatal(r.Err)
	}
	if !reflect.DeepEqual(c.Consumers.Groups, m.Catalog.Consumers.Groups) {
		m.t.Fatalf("read %+v, want %+v", c.Consumers.Groups, m.Catalog.Consumers.Groups)
	}
}

func twoMembers() consumers.Roster {
	return consumers.Roster{ProtocolType: "consumer", Protocol: "range", Leader: "a-1", Members: []consumers.GroupMember{
		{ID: "a-1", Instance: "a", ClientID: "app", ClientHost: "/127.0.0.1", SessionMs: 45_000, RebalanceMs: 300_000,
			Protocols: []consumers.OfferedProtocol{{Name: "range", Metadata: []byte{0, 1}}, {Name: "sticky", Metadata: []byte{}}}},
		{ID: "b-1", Protocols: []consumers.OfferedProtocol{{Name: "range", Metadata: []byte{7}}}},
	}}
}

func TestGenerationIsKept(t *testing.T) {
	m := generationsMachine(t)
	begin := consumers.BeginGeneration{Term: 3, Group: "g", Number: 1, Roster: twoMembers()}
	assign := consumers.AssignGeneration{Term: 3, Group: "g", Number: 1, Assignments: [][]byte{{1, 2}, {}}}
	for _, cmd := range []Command{Binary(&begin), Binary(&assign)} {
		if r := m.in(3, cmd); r.Verdict != Done {
			t.Fatalf("kind %d: %+v", r.Kind, r)
		}
	}
	gen := m.Catalog.Consumers.Groups["g"].Generation
	roster, err := gen.Roster()
	given, gerr := gen.Assignments()
	if err != nil || gerr != nil || !reflect.DeepEqual(roster, begin.Roster) || !reflect.DeepEqual(given, assign.Assignments) {
		t.Errorf("%+v %v, %v %v", roster, err, given, gerr)
	}

	returned := consumers.GroupMember{ID: "a-2", Instance: "a", Protocols: []consumers.OfferedProtocol{{Name: "range", Metadata: []byte{9}}}}
	replace := consumers.ReplaceMember{Term: 4, Group: "g", Number: 1, Old: "a-1", Member: returned}
	if r := m.in(4, Binary(&replace)); r.Verdict != Done {
		t.Fatalf("%+v", r)
	}
	gen = m.Catalog.Consumers.Groups["g"].Generation
	if roster, err = gen.Roster(); err != nil || roster.Leader != "a-2" || !reflect.DeepEqual(roster.Members[0], returned) || !gen.Assigned {
		t.Errorf("after the return of a static member: %+v %v", roster, err)
	}
	if r := m.in(4, Binary(&replace)); r.Code != kerr.UnknownMemberID.Code {
		t.Errorf("a member that is not there is replaced: %+v", r)
	}
}

// A decision of another term, or about another generation, is refused.
func TestOutdatedDecisionsAreRefused(t *testing.T) {
	m := generationsMachine(t)
	begin := func(term uint64, number int32) Command {
		return Binary(&consumers.BeginGeneration{Term: term, Group: "g", Number: number, Roster: twoMembers()})
	}
	assign := func(term uint64, number int32, n int) Command {
		return Binary(&consumers.AssignGeneration{Term: term, Group: "g", Number: number, Assignments: make([][]byte, n)})
	}
	commit := func(term int64) Command {
		return CommitCommand([]consumers.OffsetCommit{{Group: "g", Epoch: term, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: term, Metadata: "", LeaderEpoch: 0}}}})
	}
	m.in(3, begin(3, 5))
	m.in(3, commit(3))
	for _, c := range []struct {
		name string
		term uint64 // the entry's term
		cmd  Command
		code int16
	}{
		{"begin, decided before", 4, begin(3, 6), kerr.NotCoordinator.Code},
		{"begin, decided later", 2, begin(3, 6), kerr.NotCoordinator.Code},
		{"begin, of an unknown term", 0, begin(0, 6), kerr.NotCoordinator.Code},
		{"begin again", 4, begin(4, 5), kerr.IllegalGeneration.Code},
		{"assign, decided before", 4, assign(3, 5, 2), kerr.NotCoordinator.Code},
		{"assign another generation", 4, assign(4, 4, 2), kerr.IllegalGeneration.Code},
		{"assign to some", 4, assign(4, 5, 1), kerr.IllegalGeneration.Code},
		{"replace, decided before", 4, Binary(&consumers.ReplaceMember{Term: 3, Group: "g", Number: 5, Old: "a-1"}), kerr.NotCoordinator.Code},
		{"delete, decided before", 4, Control(KindDeleteGroup, consumers.DeleteGroup{Group: []byte("g"), Epoch: 3}), kerr.NotCoordinator.Code},
	} {
		before := m.Catalog.Consumers.AppendTo(nil, m.Catalog.consumersEnv(m.ClockMs))
		if r := m.in(c.term, c.cmd); r.Verdict != Rejected || r.Code != c.code {
			t.Errorf("%s: %+v", c.name, r)
		}
		if !bytes.Equal(before, m.Catalog.Consumers.AppendTo(nil, m.Catalog.consumersEnv(m.ClockMs))) {
			t.Errorf("%s changed something", c.name)
		}
	}
	if r := m.in(4, commit(3)); len(r.Codes) != 1 || r.Codes[0] != kerr.NotCoordinator.Code {
		t.Errorf("a commit that was judged before: %+v", r)
	}
	if r := m.in(4, commit(4)); r.Codes != nil || m.Catalog.Consumers.Groups["g"].Offsets[TP{Topic: 1, Partition: 0}].Offset != 4 {
		t.Errorf("a commit: %+v", r)
	}
}

// Offsets do not expire while the consumer group has members, and a consumer group with
// members exists even without offsets.
func TestMembersPreventExpiry(t *testing.T) {
	m := generationsMachine(t)
	m.in(1, Binary(&consumers.BeginGeneration{Term: 1, Group: "g", Number: 1, Roster: twoMembers()}))
	m.in(1, CommitCommand([]consumers.OffsetCommit{{Group: "g", Epoch: 1, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: 7, Metadata: "", LeaderEpoch: 0}}}}))
	expire := Control(KindExpireOffsets, consumers.ExpireOffsets{RetentionMs: 50_000})
	m.entry(60_000, expire)
	if len(m.Catalog.Consumers.Groups["g"].Offsets) != 1 {
		t.Error("the offsets of a consumer group with members are gone")
	}
	m.in(1, Control(KindDeleteOffsets, consumers.DeleteOffsets{Group: []byte("g"), Epoch: 1, Partitions: []TP{{Topic: 1, Partition: 0}}}))
	if g := m.Catalog.Consumers.Groups["g"]; g == nil || g.Generation.Size != 2 {
		t.Errorf("a consumer group with members is gone with its offsets: %+v", g)
	}
	m.in(1, CommitCommand([]consumers.OffsetCommit{{Group: "g", Epoch: 1, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: 7, Metadata: "", LeaderEpoch: 0}}}}))
	m.in(1, Binary(&consumers.BeginGeneration{Term: 1, Group: "g", Number: 2, Roster: consumers.Roster{ProtocolType: "consumer"}}))
	m.entry(40_000, expire)
	if m.Catalog.Consumers.Groups["g"] == nil {
		t.Error("the offsets are gone before their time")
	}
	m.entry(10_000, expire)
	if g := m.Catalog.Consumers.Groups["g"]; g != nil {
		t.Errorf("the offsets of a consumer group without members stay: %+v", g)
	}
}

// Below CoordinatorLevel the commands have no effect, because older builds would stop at
// them.
func TestGenerationsNeedCoordinatorLevel(t *testing.T) {
	m := generationsMachine(t)
	m.Catalog.FeatureLevel = CoordinatorLevel - 1
	if r := m.in(1, Binary(&consumers.BeginGeneration{Term: 1, Group: "g", Number: 1})); r.Verdict != Rejected || len(m.Catalog.Consumers.Groups) != 0 {
		t.Errorf("%+v", r)
	}
}

func FuzzDecodeGeneration(f *testing.F) {
	begin := consumers.BeginGeneration{Term: 3, Group: "g", Number: 1, Roster: twoMembers()}
	assign := consumers.AssignGeneration{Term: 3, Group: "g", Number: 1, Assignments: [][]byte{{1, 2}, {}}}
	replace := consumers.ReplaceMember{Term: 3, Group: "g", Number: 1, Old: "a-1", Member: twoMembers().Members[0]}
	for _, cmd := range []Command{Binary(&begin), Binary(&assign), Binary(&replace)} {
		f.Add(byte(cmd.Kind), cmd.Body)
	}
	f.Add(byte(KindBeginGeneration), []byte(strings.Repeat("\xff", 20)))
	f.Fuzz(func(t *testing.T, kind byte, body []byte) {
		if Kind(kind) < KindBeginGeneration || Kind(kind) > KindReplaceMember {
			return
		}
		args, err := decoders[Kind(kind)](body)
		if err != nil {
			if !errors.Is(err, ErrCorruptEntry) {
				t.Fatalf("error %v", err)
			}
			return
		}
		var again Command
		switch a := args.(type) {
		case *consumers.BeginGeneration:
			again = Binary(a)
		case *consumers.AssignGeneration:
			again = Binary(a)
		case *consumers.ReplaceMember:
			again = Binary(a)
		}
		if !bytes.Equal(again.Body, body) {
			t.Fatalf("%T: %x comes out as %x", args, body, again.Body)
		}
	})
}
