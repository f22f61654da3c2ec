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
		for n := range int32(100) {
			commit.Offsets = append(commit.Offsets, consumers.OffsetToCommit{TP: TP{Topic: 1, Partition: n}})
		}
		for n := range 20 {
			commit.Group = fmt.Sprint(n, strings.Repeat("g", 2000))
			apply(1, CommitCommand([]consumers.OffsetCommit{commit}))
		}
		apply(1, Control(KindDeleteTopic, DeleteTopic{Topic: 1}))
		states[i] = g.Encode()
		read, err := DecodeGroup(states[i])
		if err != nil {
			t.Fatal(err)
		}
		deleted := read.Catalog.Consumers.Deleted
		if _, has := deleted[consumers.OffsetKey{Group: commit.Group}]; !has || len(deleted) < 500 || len(states[i]) > consumers.MaxDeletionsBytes {
			t.Errorf("%d deletions in %d bytes; that of the last group: %t", len(deleted), len(states[i]), has)
		}
		g.ClockMs += consumers.DeletionsKeptMs
		if apply(0, Control(KindExpireOffsets, consumers.ExpireOffsets{})); len(g.Catalog.Consumers.Deleted) > 0 {
			t.Error("deletions outlast a day")
		}
	}
	if !bytes.Equal(states[0], states[1]) {
		t.Error("two nodes keep different deletions")
	}
}
