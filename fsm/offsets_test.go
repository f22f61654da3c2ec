package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
)

// offsetsMachine returns a catalog with a topic of three partitions, whose id is 1. Node 1
// coordinates slot 5.
func offsetsMachine(t *testing.T) *machine {
	m := newMachine(t, CatalogGroup)
	m.applyOne(Control(KindCreateTopic, CreateTopic{Name: "orders", Partitions: 3, Groups: 2}))
	m.move(1)
	return m
}

// move gives slot 5 to a node and returns the slot's new epoch.
func (m *machine) move(node int32) int64 {
	m.t.Helper()
	var old int64
	if len(m.Catalog.Coordinators) > 0 {
		old = m.Catalog.Coordinators[5].Epoch
	}
	m.applyOne(Control(KindAssignCoordinators, AssignCoordinators{Slots: []SlotAssignment{{Slot: 5, Node: node, Epoch: old}}}))
	return m.Catalog.Coordinators[5].Epoch
}

// commit commits one offset of orders/0 and returns the code.
func (m *machine) commit(group string, epoch, offset int64) int16 {
	m.t.Helper()
	return m.commitNumbered(group, epoch, 1, offset)
}

func (m *machine) commitNumbered(group string, epoch, turn, offset int64) int16 {
	m.t.Helper()
	r := m.applyOne(CommitCommand([]consumers.OffsetCommit{{Group: group, Slot: 5, Epoch: epoch, ProposalNumber: turn, Member: true, RetentionMs: -1,
		Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: offset, Metadata: "", LeaderEpoch: 0}}}}))
	if r.Verdict != Done {
		m.t.Fatalf("commit: %+v", r)
	}
	if r.Codes == nil {
		return 0
	}
	return r.Codes[0]
}

func (m *machine) committed(group string) string {
	return fmt.Sprint(consumersOf(m.Catalog)[group])
}

// A commit that was accepted in an older epoch changes nothing, whenever it arrives.
func TestReplacedCoordinatorChangesNothing(t *testing.T) {
	m := offsetsMachine(t)
	first := m.Catalog.Coordinators[5].Epoch
	if code := m.commit("g", first, 10); code != 0 {
		t.Fatalf("code %d", code)
	}
	second := m.move(2)
	if code := m.commit("g", second, 20); code != 0 {
		t.Fatalf("code %d", code)
	}
	before := m.committed("g")
	if code := m.commit("g", first, 11); code != kerr.NotCoordinator.Code {
		t.Errorf("the paused coordinator's commit: code %d", code)
	}
	third := m.move(1) // back at node 1: the first epoch stays outdated
	if code := m.commit("g", first, 12); code != kerr.NotCoordinator.Code {
		t.Errorf("the commit of an earlier time as coordinator: code %d", code)
	}
	for _, r := range []Result{
		m.applyOne(Control(KindDeleteGroup, consumers.DeleteGroup{Group: []byte("g"), Slot: 5, Epoch: second})),
		m.applyOne(Control(KindDeleteOffsets, consumers.DeleteOffsets{Group: []byte("g"), Slot: 5, Epoch: second, Partitions: []TP{{Topic: 1, Partition: 0}}})),
	} {
		if r.Verdict != Rejected || r.Code != kerr.NotCoordinator.Code {
			t.Errorf("kind %d: %+v", r.Kind, r)
		}
	}
	if after := m.committed("g"); after != before {
		t.Errorf("committed %s, was %s", after, before)
	}
	if code := m.commit("g", third, 21); code != 0 || m.Catalog.Consumers.Groups["g"].Offsets[TP{Topic: 1, Partition: 0}].Offset != 21 {
		t.Errorf("the coordinator in office: code %d, %s", code, m.committed("g"))
	}
	for _, epoch := range []int64{0, third + 1} {
		if code := m.commit("g", epoch, 1); code != kerr.NotCoordinator.Code {
			t.Errorf("epoch %d: code %d", epoch, code)
		}
	}
}

func TestCommitsGetTheirOwnCodes(t *testing.T) {
	m := offsetsMachine(t)
	epoch := m.Catalog.Coordinators[5].Epoch
	version := m.Catalog.Version
	r := m.applyOne(CommitCommand([]consumers.OffsetCommit{
		{Group: "a", Slot: 5, Epoch: epoch, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{
			{TP: TP{Topic: 1, Partition: 0}, Offset: 1, Metadata: strings.Repeat("x", consumers.MaxOffsetMetadata), LeaderEpoch: 0}, {TP: TP{Topic: 1, Partition: 3}, Offset: 1, Metadata: "", LeaderEpoch: 0}, {TP: TP{Topic: 9, Partition: 0}, Offset: 1, Metadata: "", LeaderEpoch: 0}, {TP: TP{Topic: 1, Partition: 1}, Offset: 1, Metadata: strings.Repeat("x", consumers.MaxOffsetMetadata+1), LeaderEpoch: 0}}},
		{Group: "b", Slot: 5, Epoch: epoch + 1, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: 1, Metadata: "", LeaderEpoch: 0}}},
		{Group: "c", Slot: CoordinatorSlots, Epoch: epoch, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: 1, Metadata: "", LeaderEpoch: 0}}},
		{Group: strings.Repeat("d", consumers.MaxGroupID+1), Slot: 5, Epoch: epoch, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: 1, Metadata: "", LeaderEpoch: 0}}},
		{Group: "a", Slot: 5, Epoch: epoch, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 2}, Offset: 7, Metadata: "", LeaderEpoch: 0}}},
	}))
	want := []int16{0, kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicOrPartition.Code, kerr.OffsetMetadataTooLarge.Code, kerr.NotCoordinator.Code, kerr.NotCoordinator.Code, kerr.InvalidGroupID.Code, 0}
	if !slices.Equal(r.Codes, want) {
		t.Errorf("codes %v, want %v", r.Codes, want)
	}
	if len(m.Catalog.Consumers.Groups) != 1 || len(m.Catalog.Consumers.Groups["a"].Offsets) != 2 {
		t.Errorf("%v", consumersOf(m.Catalog))
	}
	if m.Catalog.Version != version {
		t.Error("a commit is no new version of the catalog")
	}
	reload(t, m.Group)
}

// Offsets expire as in Kafka: some time after the commit, but only if the consumer group
// has had no members for as long.
func TestOffsetsExpire(t *testing.T) {
	const retention = 100_000
	m := offsetsMachine(t)
	epoch := m.Catalog.Coordinators[5].Epoch
	commit := func(group string, p int32, member bool, asked int64) {
		m.entry(0, CommitCommand([]consumers.OffsetCommit{{Group: group, Slot: 5, Epoch: epoch, Member: member, RetentionMs: asked,
			Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: p}, Offset: 1, Metadata: "", LeaderEpoch: 0}}}}))
	}
	kept := func() string {
		m.entry(0, Control(KindExpireOffsets, consumers.ExpireOffsets{RetentionMs: retention}))
		var s []string
		for name, g := range m.Catalog.Consumers.Groups {
			s = append(s, fmt.Sprint(name, slices.SortedFunc(maps.Keys(g.Offsets), TP.Compare)))
		}
		slices.Sort(s)
		return fmt.Sprint(s)
	}
	wait := func(ms int) { // an entry's clock step is limited
		for ; ms > 0; ms -= 50_000 {
			m.entry(uint32(min(ms, 50_000)))
		}
	}
	commit("group", 0, true, -1)
	commit("simple", 0, false, -1)
	commit("asked", 0, true, 10_000)
	wait(10_000 - 1)
	if got := kept(); got != "[asked[1/0] group[1/0] simple[1/0]]" {
		t.Fatal(got)
	}
	wait(1)
	if got := kept(); got != "[group[1/0] simple[1/0]]" {
		t.Fatal(got)
	}
	wait(50_000)
	m.entry(0, Control(KindTouchGroups, consumers.TouchGroups{Groups: [][]byte{[]byte("group"), []byte("nobody")}}))
	commit("simple", 1, false, -1)
	wait(40_000)
	if got := kept(); got != "[group[1/0] simple[1/1]]" {
		t.Fatal(got)
	}
	wait(60_000)
	if got := kept(); got != "[]" {
		t.Fatal(got)
	}
	if r := m.applyOne(Control(KindExpireOffsets, consumers.ExpireOffsets{RetentionMs: -1})); r.Verdict != Rejected {
		t.Errorf("%+v", r)
	}
}

// Offsets are deleted with their topic, with their consumer group, or alone.
func TestOffsetsAreDeleted(t *testing.T) {
	m := offsetsMachine(t)
	other := m.applyOne(Control(KindCreateTopic, CreateTopic{Name: "other", Partitions: 2, Groups: 2})).Topic
	epoch := m.Catalog.Coordinators[5].Epoch
	for _, group := range []string{"a", "b"} {
		m.applyOne(CommitCommand([]consumers.OffsetCommit{{Group: group, Slot: 5, Epoch: epoch, ProposalNumber: 1, RetentionMs: -1,
			Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: 1, Metadata: "", LeaderEpoch: 0}, {TP: TP{Topic: 1, Partition: 1}, Offset: 1, Metadata: "", LeaderEpoch: 0}, {TP: TP{Topic: other, Partition: 0}, Offset: 1, Metadata: "", LeaderEpoch: 0}}}}))
	}
	m.commit("c", epoch, 3)
	deleteOffsets := func(tps ...TP) Result {
		return m.applyOne(Control(KindDeleteOffsets, consumers.DeleteOffsets{Group: []byte("a"), Slot: 5, Epoch: epoch, ProposalNumber: 1, Partitions: tps}))
	}
	deleteGroup := Control(KindDeleteGroup, consumers.DeleteGroup{Group: []byte("b"), Slot: 5, Epoch: epoch, ProposalNumber: 1})
	if r := deleteOffsets(TP{Topic: 1, Partition: 1}, TP{Topic: 9, Partition: 9}); r.Verdict != Done || len(m.Catalog.Consumers.Groups["a"].Offsets) != 2 {
		t.Errorf("%+v, %s", r, m.committed("a"))
	}
	m.applyOne(Control(KindDeleteTopic, DeleteTopic{Topic: 1}))
	if got := fmt.Sprint(m.committed("a"), m.committed("b"), m.committed("c")); strings.Contains(got, "1/") || m.Catalog.Consumers.Groups["c"] != nil {
		t.Errorf("after the topic: %s", got)
	}
	if code := m.commit("a", epoch, 4); code != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("commit for a topic that goes: code %d", code)
	}
	reload(t, m.Group)
	if r := m.applyOne(deleteGroup); r.Verdict != Done || m.Catalog.Consumers.Groups["b"] != nil {
		t.Errorf("%+v", r)
	}
	if r := m.applyOne(deleteGroup); r.Verdict != Rejected || r.Code != kerr.GroupIDNotFound.Code {
		t.Errorf("%+v", r)
	}
	deleteOffsets(TP{Topic: other, Partition: 0})
	if r := deleteOffsets(TP{Topic: other, Partition: 0}); m.Catalog.Consumers.Groups["a"] != nil || r.Code != kerr.GroupIDNotFound.Code {
		t.Errorf("a group without offsets is left: %+v", r)
	}
}

func TestCommitsSurviveTheCodec(t *testing.T) {
	commits := someCommits()
	cmd := CommitCommand(commits)
	args, err := decoders[KindCommitOffsets](cmd.Body)
	if err != nil {
		t.Fatal(err)
	}
	got := args.(*consumers.CommitOffsets)
	got.Commits[2].Offsets = nil
	if !reflect.DeepEqual(got.Commits, commits) {
		t.Errorf("%+v became %+v", commits, got.Commits)
	}
	const epochBytes = 3 // without them it is the command of an older build
	for n := range cmd.Body {
		if _, err := decoders[KindCommitOffsets](cmd.Body[:n]); errors.Is(err, ErrCorruptEntry) == (n == len(cmd.Body)-epochBytes) {
			t.Fatalf("the first %d bytes: %v", n, err)
		}
	}
	if _, err := decoders[KindCommitOffsets](append(cmd.Body, 0)); !errors.Is(err, ErrCorruptEntry) {
		t.Errorf("a byte too much: %v", err)
	}
}

func FuzzDecodeCommit(f *testing.F) {
	f.Add(CommitCommand(someCommits()).Body)
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, body []byte) {
		args, err := decoders[KindCommitOffsets](body)
		if err != nil {
			if args != nil || !errors.Is(err, ErrCorruptEntry) {
				t.Fatalf("%v, %v", args, err)
			}
			return
		}
		if again := CommitCommand(args.(*consumers.CommitOffsets).Commits).Body; !bytes.Equal(again, body) {
			t.Fatalf("%x became %x", body, again)
		}
		g := NewGroup(CatalogGroup)
		for i, raw := range someEntries() {
			if _, err := g.Apply(uint64(i+1), raw); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := g.Apply(g.Index+1, EncodeEntry(0, []Command{{Kind: KindCommitOffsets, Body: body}})); err != nil {
			t.Fatal(err)
		}
		if _, err := DecodeGroup(g.Encode()); err != nil {
			t.Fatal(err)
		}
	})
}

// The network delays a commit or a deletion whose coordinator got no result. If it arrives after a later one, it
// changes nothing, also on a node that started from a snapshot.
func TestDelayedProposalsChangeNothing(t *testing.T) {
	m := offsetsMachine(t)
	epoch := m.Catalog.Coordinators[5].Epoch
	for _, step := range []struct {
		turn, offset int64
		code         int16
	}{{1000, 10, 0}, {1002, 30, 0}, {1001, 20, kerr.NotCoordinator.Code}, {1002, 31, 0}, {1003, 32, 0}} {
		if code := m.commitNumbered("g", epoch, step.turn, step.offset); code != step.code {
			t.Errorf("turn %d: code %d, want %d", step.turn, code, step.code)
		}
	}
	restored, err := DecodeGroup(m.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if restored.Catalog.counters.proposalNumbers[5] != 1003 {
		t.Errorf("after a snapshot the last turn is %d", restored.Catalog.counters.proposalNumbers[5])
	}
	before := m.committed("g")
	for _, r := range []Result{
		m.applyOne(Control(KindDeleteGroup, consumers.DeleteGroup{Group: []byte("g"), Slot: 5, Epoch: epoch, ProposalNumber: 1002})),
		m.applyOne(Control(KindDeleteOffsets, consumers.DeleteOffsets{Group: []byte("g"), Slot: 5, Epoch: epoch, ProposalNumber: 1002, Partitions: []TP{{Topic: 1, Partition: 0}}})),
	} {
		if r.Verdict != Rejected || r.Code != kerr.NotCoordinator.Code {
			t.Errorf("kind %d: %+v", r.Kind, r)
		}
	}
	if after := m.committed("g"); after != before {
		t.Errorf("committed %s, was %s", after, before)
	}
	if code := m.commitNumbered("g", m.move(2), 5, 40); code != 0 { // whose proposal numbers are lower
		t.Errorf("the next coordinator's commit: code %d", code)
	}
}

// A client of an old version asks for a short retention. The offsets stay as long as the
// consumer group has members, however seldom these commit
// (GroupMetadata.removeExpiredOffsets).
func TestRequestedRetentionStartsWithoutMembers(t *testing.T) {
	m := offsetsMachine(t)
	epoch := m.Catalog.Coordinators[5].Epoch
	m.entry(1000)
	m.entry(0, CommitCommand([]consumers.OffsetCommit{{Group: "g", Slot: 5, Epoch: epoch, Member: true, RetentionMs: 10,
		Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: 7, Metadata: "", LeaderEpoch: 0}}}}))
	kept := func() bool {
		m.entry(0, Control(KindExpireOffsets, consumers.ExpireOffsets{RetentionMs: 1000, QuietMs: 500}))
		return m.Catalog.Consumers.Groups["g"] != nil
	}
	m.entry(400)
	if !kept() {
		t.Error("gone while the group had members")
	}
	m.entry(0, Control(KindTouchGroups, consumers.TouchGroups{Groups: [][]byte{[]byte("g")}}))
	m.entry(499)
	if !kept() {
		t.Error("gone although the group was seen with members")
	}
	m.entry(1)
	if kept() {
		t.Error("kept although nobody has been in the group for long enough")
	}
}

// As in Kafka, metadata is measured in UTF-16 units (String.length), not in bytes. A state
// with accepted metadata can be read.
func TestMetadataIsMeasuredInUTF16(t *testing.T) {
	for metadata, want := range map[string]int16{
		strings.Repeat("é", consumers.MaxOffsetMetadata):          0,
		strings.Repeat("é", consumers.MaxOffsetMetadata+1):        kerr.OffsetMetadataTooLarge.Code,
		strings.Repeat("😀", consumers.MaxOffsetMetadata/2):        0,
		strings.Repeat("😀", consumers.MaxOffsetMetadata/2) + "x":  kerr.OffsetMetadataTooLarge.Code,
		strings.Repeat("\xff", consumers.MaxOffsetMetadata):       0,
		strings.Repeat("\xff", consumers.MaxOffsetMetadata) + "x": kerr.OffsetMetadataTooLarge.Code,
	} {
		m := offsetsMachine(t)
		r := m.applyOne(CommitCommand([]consumers.OffsetCommit{{Group: "g", Slot: 5, Epoch: m.Catalog.Coordinators[5].Epoch, RetentionMs: -1,
			Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, Offset: 1, Metadata: metadata, LeaderEpoch: 0}}}}))
		if got := append(r.Codes, 0)[0]; got != want {
			t.Errorf("%d bytes that begin with %q: code %d, want %d", len(metadata), metadata[:4], got, want)
		}
		reload(t, m.Group)
	}
}
