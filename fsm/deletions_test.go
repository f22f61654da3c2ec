package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"lockstep/fsm/consumers"
)

// Deletions are remembered by every node alike, in snapshots too, within their bound and for a day.
func TestDeletedOffsetsAreRemembered(t *testing.T) {
	var states [2][]byte
	for i := range states {
		g := NewGroup(CatalogGroup)
		apply := func(ms uint32, c Command) {
			if r, err := g.ApplyInTerm(1, g.Index+1, EncodeEntry(ms, []Command{c})); err != nil || r[0].Verdict != Done {
				t.Fatal(r, err)
			}
		}
		apply(1, Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: DeletionsLevel, Seed: 1}))
		apply(1, Control(KindCreateTopic, CreateTopic{Name: "orders", Partitions: 100, Groups: 1}))
		commit := consumers.OffsetCommit{Epoch: 1, RetentionMs: -1}
		var partitions []TP
		for n := range int32(100) {
			partitions = append(partitions, TP{Topic: 1, Partition: n})
			commit.Offsets = append(commit.Offsets, consumers.OffsetToCommit{TP: TP{Topic: 1, Partition: n}})
		}
		for n := range 40 {
			commit.Group = fmt.Sprint(n, strings.Repeat("g", 2000))
			apply(1, CommitCommand([]consumers.OffsetCommit{commit}))
			if n < 20 {
				apply(1, Control(KindDeleteOffsets, consumers.DeleteOffsets{Group: []byte(commit.Group), Epoch: 1, Partitions: partitions}))
			}
		}
		apply(1, Control(KindDeleteTopic, DeleteTopic{Topic: 1})) // more offsets than fit
		states[i] = g.Encode()
		read, err := DecodeGroup(states[i])
		if err != nil {
			t.Fatal(err)
		}
		deleted := read.Catalog.Consumers.Deleted
		if _, has := deleted[consumers.OffsetKey{Group: commit.Group}]; !has || len(deleted) < 500 || len(states[i]) > consumers.MaxDeletionsBytes {
			t.Errorf("%d deletions in %d bytes; that of the last group: %t", len(deleted), len(states[i]), has)
		}
		for k := range deleted {
			if k.Topic != "" && k.Group[1] != 'g' && k.Group[0] > '1' {
				t.Fatalf("some of the topic's offsets were chosen, such as one of group %.2s", k.Group)
			}
		}
		g.ClockMs += consumers.DeletionsKeptMs
		apply(0, Control(KindExpireOffsets, consumers.ExpireOffsets{}))
		if len(g.Catalog.Consumers.Deleted) > 0 {
			t.Error("deletions outlast a day")
		}
	}
	if !bytes.Equal(states[0], states[1]) {
		t.Error("two nodes keep different deletions")
	}
}

// A task takes a few bytes in the catalog, and two hundred at the coordinator.
func TestAssignmentsCountWithTheirMemory(t *testing.T) {
	g, m := NewGroup(CatalogGroup), consumers.ModernMember{ID: "m", Streams: new(consumers.StreamsMember)}
	for n := range int32(10_000) {
		m.Target, m.Topics = append(m.Target, TP{Partition: n}), append(m.Topics, "t")
	}
	update := &consumers.UpdateMembers{Term: 1, Group: "app", Metadata: consumers.GroupMetadata{GroupEpoch: 2, AssignmentEpoch: 2}, Type: consumers.StreamsGroupUpdate, Topology: []byte{1}, Changed: []consumers.ModernMember{m}}
	for _, c := range []Command{Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: StreamsLevel, Seed: 1}), Binary(update)} {
		if r, err := g.ApplyInTerm(1, g.Index+1, EncodeEntry(1, []Command{c})); err != nil || r[0].Verdict != Done {
			t.Fatal(r, err)
		}
	}
	read, err := DecodeGroup(g.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if size := g.Catalog.Consumers.Size(); size < 1_600_000 || read.Catalog.Consumers.Size() != size {
		t.Errorf("10,000 tasks and names count %d bytes, and %d after a snapshot", size, read.Catalog.Consumers.Size())
	}
}
