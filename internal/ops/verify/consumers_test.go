package verify

import (
	"strings"
	"testing"

	"lockstep/internal/replica/repair"
)

func TestWhatConsumersWouldGet(t *testing.T) {
	compacted := func(nodes []*fakeNode, response map[string]any) {
		for _, n := range nodes {
			n.info.Compacted, n.info.OnlyLost = true, n.id == 1 // node 1 has not learned of the compaction, so node 2 is asked
		}
		nodes[1].keys = map[string]map[string]any{"3": response}
	}
	deleted := func(nodes []*fakeNode) {
		for _, n := range nodes {
			n.info.Start, n.start = 3, 3
		}
		nodes[2].start = 0
	}
	for name, c := range map[string]struct {
		prepare       func([]*fakeNode)
		result, words string
	}{
		"a broker deleted by itself":  {func(nodes []*fakeNode) { nodes[1].start = 3 }, Differs, "the log starts at 0 on node 1, at 3 on node 2"},
		"a broker ignored a deletion": {deleted, Behind, "node 3 is behind: its broker still has the deleted records from offset 0 to 2"},
		"a broker that cannot delete": {func(nodes []*fakeNode) { deleted(nodes); nodes[2].info.KeepsDeleted = true }, Identical, ""},
		"equal keys":                  {func(nodes []*fakeNode) { compacted(nodes, nil) }, Identical, ""},
		"a missed tombstone": {func(nodes []*fakeNode) {
			compacted(nodes, map[string]any{"difference": repair.KeyDifference{Here: -1, There: 4}})
		}, Differs, "offset 4: a key has no value on node 2, and the value at offset 4 on node 3"},
		"keys that can be read soon": {func(nodes []*fakeNode) {
			compacted(nodes, map[string]any{"error": "not ready"})
			nodes[1].keysOnce = true
		}, Identical, ""},
		"keys that cannot be read": {func(nodes []*fakeNode) { compacted(nodes, map[string]any{"error": "not ready"}) }, Behind, "not ready"},
	} {
		nodes := three(t)
		c.prepare(nodes)
		r := check(t, nodes, nil)
		if got := r.Partitions[0].Result; got != c.result || !strings.Contains(strings.Join(r.Problems, "\n"), c.words) {
			t.Errorf("%s: %s, problems %q", name, got, r.Problems)
		}
	}
}
