package coordinator

import (
	"cmp"
	"slices"
	"strings"

	"lockstep/fsm"
)

// The consumer protocol's assignors. They see static members first, sorted by instance id, then the others, sorted by id.

const (
	uniformAssignor = "uniform" // the default: evenly, with few partitions moved
	rangeAssignor   = "range"   // neighbouring partitions of each topic, the same ones of all topics
)

// subscriber is a member as an assignor sees it.
type subscriber struct {
	id, instance string
	topics       []uint64 // subscriptions, sorted
	has          []fsm.TP // its last target
	gets         []fsm.TP // its new target
	load         int      // how many partitions assignEvenly has given it so far
}

func sortSubscribers(members []*subscriber) {
	slices.SortFunc(members, func(a, b *subscriber) int {
		if (a.instance == "") != (b.instance == "") {
			return strings.Compare(b.instance, a.instance) // static members first
		}
		return cmp.Or(strings.Compare(a.instance, b.instance), strings.Compare(a.id, b.id))
	})
}

func byTopic(members []*subscriber, partitions map[uint64]int32) map[uint64][]*subscriber {
	topics := make(map[uint64][]*subscriber)
	for _, m := range members {
		for _, t := range m.topics {
			if partitions[t] > 0 {
				topics[t] = append(topics[t], m)
			}
		}
	}
	return topics
}

// assignRanges gives each subscriber of a topic neighbouring partitions.
func assignRanges(members []*subscriber, partitions map[uint64]int32) {
	for topic, subscribers := range byTopic(members, partitions) {
		each, more := partitions[topic]/int32(len(subscribers)), partitions[topic]%int32(len(subscribers))
		next := int32(0)
		for i, m := range subscribers {
			end := next + each
			if int32(i) < more {
				end++
			}
			for ; next < end; next++ {
				m.gets = append(m.gets, fsm.TP{Topic: topic, Partition: next})
			}
		}
	}
}

// assignEvenly gives members with the same subscriptions equally many partitions, and lets
// them keep their partitions where possible.
func assignEvenly(members []*subscriber, partitions map[uint64]int32) {
	topics := byTopic(members, partitions)
	owner := make(map[fsm.TP]*subscriber)
	for _, m := range members {
		m.load = 0
		for _, tp := range m.has {
			if _, subscribed := slices.BinarySearch(m.topics, tp.Topic); subscribed && tp.Partition < partitions[tp.Topic] && owner[tp] == nil {
				owner[tp] = m
				m.load++
			}
		}
	}
	least := func(tp fsm.TP) *subscriber {
		return slices.MinFunc(topics[tp.Topic], func(a, b *subscriber) int { return cmp.Compare(a.load, b.load) })
	}
	all := inOrder(topics, partitions)
	for _, tp := range all {
		if owner[tp] == nil {
			owner[tp] = least(tp)
			owner[tp].load++
		}
	}
	for moved := true; moved; { // each move makes the loads more even, so the loop ends
		moved = false
		for _, tp := range all {
			if from, to := owner[tp], least(tp); from.load > to.load+1 {
				owner[tp], moved = to, true
				from.load--
				to.load++
			}
		}
	}
	for _, tp := range all {
		owner[tp].gets = append(owner[tp].gets, tp)
	}
}

// inOrder lists all partitions, those with the fewest subscribers first.
func inOrder(topics map[uint64][]*subscriber, partitions map[uint64]int32) (all []fsm.TP) {
	for topic := range topics {
		for p := range partitions[topic] {
			all = append(all, fsm.TP{Topic: topic, Partition: p})
		}
	}
	slices.SortFunc(all, func(a, b fsm.TP) int {
		return cmp.Or(cmp.Compare(len(topics[a.Topic]), len(topics[b.Topic])), a.Compare(b))
	})
	return all
}
