package verify

import (
	"slices"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/admin"
)

// Only compaction excuses a missing record. Nodes 1 to 3 lack the offsets in without.
func TestHoles(t *testing.T) {
	lost := fsm.LostRanges{{From: 4, To: 6}}
	var (
		whole     = admin.PartitionInfo{}
		onlyLost  = admin.PartitionInfo{Compacted: true, OnlyLost: true, Lost: lost}
		compacted = admin.PartitionInfo{Compacted: true, Lost: lost}
		unknown   = admin.PartitionInfo{Compacted: true, NoLongerCompacted: true}
	)
	for name, tc := range map[string]struct {
		first, others admin.PartitionInfo
		without       [3][]int64
		passes        bool
		says          string
	}{
		"the lost offsets":         {onlyLost, onlyLost, [3][]int64{{4, 5}, {4, 5}, {4, 5}}, true, ""},
		"one has lost records":     {whole, onlyLost, [3][]int64{{}, {4, 5}, {4, 5}}, false, "offset 4: its loss was accepted, but node 1 has a record"},
		"in a compacted topic":     {compacted, compacted, [3][]int64{{4}, {4, 5}, {4, 5}}, false, "offset 5: its loss was accepted, but node 1 has a record"},
		"one has another gap":      {onlyLost, onlyLost, [3][]int64{{4, 5}, {4, 5, 7}, {4, 5}}, false, "offset 7: node 1 has a record"},
		"all have another gap":     {onlyLost, onlyLost, [3][]int64{{4, 5, 6}, {4, 5, 6}, {4, 5, 6}}, false, "offset 6: no broker has a record"},
		"all lack the end":         {onlyLost, onlyLost, [3][]int64{{4, 5, 9}, {4, 5, 9}, {4, 5, 9}}, false, "offset 9: no broker has a record"},
		"compaction beside a loss": {compacted, compacted, [3][]int64{{4, 5}, {4, 5, 7}, {1, 4, 5}}, true, ""},
		"a loss of an older build": {whole, unknown, [3][]int64{{}, {4, 5}, {4, 5}}, false, "offset 4: node 1 has a record"},
		"or compaction, once":      {unknown, unknown, [3][]int64{{}, {4, 5}, {4, 5}}, true, "2 records are not on every broker"},
	} {
		nodes := three(t)
		for i, n := range nodes {
			info := []admin.PartitionInfo{tc.first, tc.others, tc.others}[i]
			info.Topic, info.TopicID, info.End, info.Hash = n.info.Topic, n.info.TopicID, n.info.End, n.info.Hash
			n.info = info
			for b := range n.batches {
				withRecords(&n.batches[b], tc.without[i]...)
			}
		}
		r := check(t, nodes, nil)
		said := slices.ContainsFunc(r.Problems, func(p string) bool { return strings.Contains(p, tc.says) })
		identical := tc.passes && tc.says == ""
		if r.Passed != tc.passes || r.Identical != identical || (r.Partitions[0].Result == Identical) != identical || said != (tc.says != "") {
			t.Errorf("%s: passed: %t, identical: %t, %s, %q", name, r.Passed, r.Identical, r.Partitions[0].Result, r.Problems)
		}
	}
}
