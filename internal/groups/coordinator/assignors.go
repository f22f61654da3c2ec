package coordinator

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"lockstep/fsm"
)

// The server-side assignors. Their input has the static members first, sorted by instance id, and then the others by member id.

const (
	uniformAssignor = "uniform" // the default: balances the partitions, and moves as few as possible
	rangeAssignor   = "range"   // gives each member a contiguous range of each topic's partitions
)

// subscriber is a member as an assignor sees it.
type subscriber struct {
	id, instance string
	topics       []uint64 // the catalog ids of the subscribed topics, sorted
	oldTarget    []fsm.TP
	newTarget    []fsm.TP
	load         int // how many partitions the assignor has given the member so far
}

func sortSubscribers(members []*subscriber) {
	slices.SortFunc(members, func(a, b *subscriber) int {
		if (a.instance == "") != (b.instance == "") {
			return strings.Compare(b.instance, a.instance) // static members first
		}
		return cmp.Or(strings.Compare(a.instance, b.instance), strings.Compare(a.id, b.id))
	})
}

func subscribersByTopic(members []*subscriber, partitions map[uint64]int32) map[uint64][]*subscriber {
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

// assignRange gives each subscriber of a topic a contiguous range of its partitions.
func assignRange(members []*subscriber, partitions map[uint64]int32) {
	for topic, subscribers := range subscribersByTopic(members, partitions) {
		quota := partitions[topic] / int32(len(subscribers))
		extra := partitions[topic] % int32(len(subscribers))
		next := int32(0)
		for i, m := range subscribers {
			end := next + quota
			if int32(i) < extra {
				end++
			}
			for ; next < end; next++ {
				m.newTarget = append(m.newTarget, fsm.TP{Topic: topic, Partition: next})
			}
		}
	}
}

// assignUniform balances the partitions among members with the same subscriptions. Members keep their partitions where possible.
func assignUniform(members []*subscriber, partitions map[uint64]int32) {
	topics := subscribersByTopic(members, partitions)
	owner := make(map[fsm.TP]*subscriber)
	for _, m := range members {
		m.load = 0
		for _, tp := range m.oldTarget {
			_, subscribed := slices.BinarySearch(m.topics, tp.Topic)
			if subscribed && tp.Partition < partitions[tp.Topic] && owner[tp] == nil {
				owner[tp] = m
				m.load++
			}
		}
	}
	leastLoadedFor := func(tp fsm.TP) *subscriber {
		return slices.MinFunc(topics[tp.Topic], func(a, b *subscriber) int { return cmp.Compare(a.load, b.load) })
	}
	all := partitionsBySubscriberCount(topics, partitions)
	for _, tp := range all {
		if owner[tp] == nil {
			owner[tp] = leastLoadedFor(tp)
			owner[tp].load++
		}
	}
	for moved := true; moved; { // each move makes the loads more even, so the loop ends
		moved = false
		for _, tp := range all {
			from := owner[tp]
			to := leastLoadedFor(tp)
			if from.load > to.load+1 {
				owner[tp] = to
				moved = true
				from.load--
				to.load++
			}
		}
	}
	for _, tp := range all {
		owner[tp].newTarget = append(owner[tp].newTarget, tp)
	}
}

// partitionsBySubscriberCount lists all partitions, starting with the topics that have the fewest subscribers.
func partitionsBySubscriberCount(topics map[uint64][]*subscriber, partitions map[uint64]int32) (all []fsm.TP) {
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

// shareAssignor is Kafka's name for the assignor of share groups.
const shareAssignor = "simple"

// assignShared gives each member at least one partition, and each partition two members if possible, so that a dead member stalls no
// partition. A client acquires records from all nodes at once, so a member with every partition would lock more records than it needs.
// Topics with the same subscribers form a pool, and are balanced together.
func assignShared(members []*subscriber, partitions map[uint64]int32) {
	topics := subscribersByTopic(members, partitions)
	subscribers := make(map[uint64][]byte)
	oldReaders := make(map[fsm.TP][]*subscriber)
	for i, m := range members {
		for _, t := range m.topics {
			subscribers[t] = binary.AppendUvarint(subscribers[t], uint64(i))
		}
		for _, tp := range m.oldTarget {
			if _, subscribed := slices.BinarySearch(m.topics, tp.Topic); subscribed {
				oldReaders[tp] = append(oldReaders[tp], m)
			}
		}
	}
	pools := make(map[string][]fsm.TP)
	for _, tp := range partitionsBySubscriberCount(topics, partitions) {
		key := string(subscribers[tp.Topic])
		pools[key] = append(pools[key], tp)
	}
	for _, pool := range pools {
		assignPool(pool, topics[pool[0].Topic], oldReaders)
	}
}

// assignPool balances partitions among members that subscribe to all of them, and moves as few as possible.
func assignPool(pool []fsm.TP, members []*subscriber, oldReaders map[fsm.TP][]*subscriber) {
	for _, m := range members {
		m.load = 0
	}
	slots := max(min(2, len(members))*len(pool), len(members))
	readers := make([][]*subscriber, len(pool))
	for i, tp := range pool {
		readers[i] = make([]*subscriber, (slots+len(pool)-1-i)/len(pool))
		for _, m := range readers[i][:copy(readers[i], oldReaders[tp])] {
			m.load++
		}
	}
	for moved := true; moved; { // each move fills a slot or makes the loads more even, so the loop ends
		moved = false
		for _, current := range readers {
			for j, from := range current {
				to := leastLoaded(members, current)
				if to == nil || from != nil && from.load <= to.load+1 {
					continue
				}
				if from != nil {
					from.load--
				}
				current[j] = to
				to.load++
				moved = true
			}
		}
	}
	for i, current := range readers {
		for _, m := range current {
			m.newTarget = append(m.newTarget, pool[i])
		}
	}
}

// leastLoaded returns the member with the lowest load that is not in except, or nil.
func leastLoaded(members, except []*subscriber) (least *subscriber) {
	for _, m := range members {
		if (least == nil || m.load < least.load) && !slices.Contains(except, m) {
			least = m
		}
	}
	return least
}
