package announce

import (
	"slices"
	"testing"

	"lockstep/internal/replica/repair"
)

func TestKeyConflictsBeyondTheListCountToo(t *testing.T) {
	const reporter, peer, each = 1, 2, 20
	var all []repair.KeyConflict
	for n := range int32(2 * each) {
		all = append(all, repair.KeyConflict{Partition: n, Node: peer, MissingLocally: n < each})
	}
	sent := Announcement{Node: reporter, FeatureLevel: tableLevel, Recovery: &RecoveryReport{}, MissingKeys: MissingKeysOf(reporter, all)}
	sent.Recovery.Scrub.ListConflicts(slices.Values(all))

	var got Announcement
	convert(t, sent, &got)
	for node, want := range map[int32]int{reporter: each, peer: each, 3: 0} {
		if partitions, maybeAll := got.KeysMissingOn(node); partitions.Len() != want || maybeAll {
			t.Errorf("node %d lacks keys of %d partitions, want %d; maybe of all: %t", node, partitions.Len(), want, maybeAll)
		}
	}

	got.FeatureLevel, got.MissingKeys = tableLevel-1, nil
	if _, maybeAll := got.KeysMissingOn(reporter); !maybeAll {
		t.Error("the capped list of release 1.5.0 is taken for the whole")
	}
}
