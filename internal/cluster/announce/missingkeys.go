package announce

import (
	"lockstep/fsm"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
)

// MissingKeys has, by node, the compacted partitions in which that node's broker lacks a key's last record that another broker has.
// It is not capped.
type MissingKeys map[int32]replicastate.Set

// MissingKeysOf returns what follows from all conflicts that a node has found.
func MissingKeysOf(reporter int32, conflicts []repair.KeyConflict) MissingKeys {
	byNode := make(map[int32][]fsm.TP)
	for _, c := range conflicts {
		node := c.Node
		if c.MissingLocally {
			node = reporter
		}
		byNode[node] = append(byNode[node], c.TP())
	}

	missing := make(MissingKeys, len(byNode))
	for node, partitions := range byNode {
		missing[node] = replicastate.SetOf(partitions...)
	}
	return missing
}

// KeysMissingOn returns the partitions in which, as the sender reports, a node's broker lacks a key's last record. If maybeAll is
// true, any other partition may be affected too.
func (a *Announcement) KeysMissingOn(node int32) (partitions replicastate.Set, maybeAll bool) {
	if a.FeatureLevel < tableLevel {
		return a.keysMissingInRelease15(node)
	}
	return a.MissingKeys[node], false
}
