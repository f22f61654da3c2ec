package othercluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/fsm"
)

// Page is the manual page that explains how to resolve a split brain.
const Page = "docs/operating/split-brain.md"

// opening begins every Message.
const opening = "there are two clusters with one cluster.id"

// Message describes two clusters by one node of each. The wording must be correct from either cluster's point of view, because a
// refused peer shows it too.
func Message(peer int32, theirs string, self int32, ours string) string {
	const unknown = "topics that only its own brokers can show"
	return fmt.Sprintf("%s: that of node %d has %s, and that of node %d has %s; keep all disks, and see %s",
		opening, peer, cmp.Or(theirs, unknown), self, cmp.Or(ours, unknown), Page)
}

// maxNamed keeps a Message within the reason of a refused handshake, unless the names are very long.
const maxNamed = 8

// Topics adds up the offsets of a node's Raft groups, by topic. The zero value has none.
type Topics struct{ offsets map[string]int64 }

// Add counts one Raft group.
func (t *Topics) Add(g *fsm.Group) {
	if t.offsets == nil {
		t.offsets = make(map[string]int64)
	}

	if g.Catalog != nil { // the node may not hold the groups of their partitions
		for _, topic := range g.Catalog.Topics {
			t.offsets[topic.Name] += 0
		}
	}
	for _, p := range g.Partitions {
		t.offsets[p.Name] += p.NextOffset - p.LogStart
	}
}

// String names the largest topics. It counts offsets, because a compacted or transactional log has fewer records.
func (t *Topics) String() string {
	names := slices.SortedFunc(maps.Keys(t.offsets), func(a, b string) int {
		return cmp.Or(cmp.Compare(t.offsets[b], t.offsets[a]), cmp.Compare(a, b))
	})
	if len(names) == 0 {
		return "no topics"
	}

	var words []string
	for _, name := range names[:min(len(names), maxNamed)] {
		words = append(words, fmt.Sprintf("%s (%d offsets)", name, t.offsets[name]))
	}
	if more := len(names) - len(words); more > 0 {
		words = append(words, fmt.Sprintf("%d more", more))
	}

	if len(names) == 1 {
		return "topic " + words[0]
	}
	return "topics " + strings.Join(words, ", ")
}
