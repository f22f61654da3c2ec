package fsm

import (
	"iter"
	"slices"

	"lockstep/fsm/changes"
)

// partitionIndex is derived from Group.Partitions and Group.Topics, so that neither a command nor a reader has to scan all
// partitions. It is not encoded.
type partitionIndex struct {
	changed *changes.Journal[TP] // nil in a group that follows one partition
	byTopic map[uint64][]int32   // sorted
	adopted int
}

// addPartition is the only place where a group gains a partition.
func (g *Group) addPartition(p *Partition) {
	g.Partitions[p.TP] = p
	numbers := g.derived.byTopic[p.TP.Topic]
	if i, found := slices.BinarySearch(numbers, p.TP.Partition); !found {
		g.derived.byTopic[p.TP.Topic] = slices.Insert(numbers, i, p.TP.Partition)
	}
}

// PartitionsOf yields the partitions that a topic has in this group, in ascending order.
func (g *Group) PartitionsOf(topic uint64) iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		for _, n := range g.derived.byTopic[topic] {
			p := g.Partitions[TP{Topic: topic, Partition: n}]
			if p == nil { // the checks at a node's start remove partitions from their copy of the state
				continue
			}
			if !yield(p) {
				return
			}
		}
	}
}

// AdoptedPartitions returns the number of partitions whose Open.AdoptedEnd is above 0.
func (g *Group) AdoptedPartitions() int { return g.derived.adopted }

// adoptedIn returns one topic's share of AdoptedPartitions.
func (g *Group) adoptedIn(topic uint64) (count int) {
	o := g.Topics[topic]
	if o == nil || o.Adopted == nil {
		return 0
	}
	for _, n := range g.derived.byTopic[topic] {
		if o.AdoptedEnd(n) > 0 {
			count++
		}
	}
	return count
}

// ChangedPartitions returns the partitions that have changed since a cursor, each once, and advances the cursor. If complete is
// false, it returns none, and the caller must read all partitions. See changes.Journal.Since.
//
// A partition changes when it is opened or closed, when its log start, log end or reserved offsets move, and when it adopts
// producers. A transaction begins and ends with an append, so that counts too. New configs and the expiry of producers do not.
func (g *Group) ChangedPartitions(seen *changes.Cursor) (partitions []TP, complete bool) {
	return g.derived.changed.Since(seen)
}
