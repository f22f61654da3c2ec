package coordinator

import (
	"encoding/binary"
	"slices"

	"lockstep/fsm"
)

// shareAssignor is Kafka's name for the assignor of share groups.
const shareAssignor = "simple"

// assignShared gives each member at least one partition, and each partition two members if possible, so that a dead member stalls
// nothing. It does not assign every partition to every member, because a client locks records on all nodes at once. Topics with
// the same subscribers are balanced together.
func assignShared(members []*subscriber, partitions map[uint64]int32) {
	topics, subscribers, had := byTopic(members, partitions), make(map[uint64][]byte), make(map[fsm.TP][]*subscriber)
	for i, m := range members {
		for _, t := range m.topics {
			subscribers[t] = binary.AppendUvarint(subscribers[t], uint64(i))
		}
		for _, tp := range m.has {
			if _, subscribed := slices.BinarySearch(m.topics, tp.Topic); subscribed {
				had[tp] = append(had[tp], m)
			}
		}
	}
	pools := make(map[string][]fsm.TP)
	for _, tp := range inOrder(topics, partitions) {
		key := string(subscribers[tp.Topic])
		pools[key] = append(pools[key], tp)
	}
	for _, pool := range pools {
		sharePool(pool, topics[pool[0].Topic], had)
	}
}

// sharePool divides partitions evenly among members that subscribe to all of them, with few moves.
func sharePool(pool []fsm.TP, members []*subscriber, had map[fsm.TP][]*subscriber) {
	for _, m := range members {
		m.load = 0
	}
	places := max(min(2, len(members))*len(pool), len(members))
	readers := make([][]*subscriber, len(pool))
	for i, tp := range pool {
		readers[i] = make([]*subscriber, (places+len(pool)-1-i)/len(pool))
		for _, m := range readers[i][:copy(readers[i], had[tp])] {
			m.load++
		}
	}
	for moved := true; moved; { // each move fills a place or makes the loads more even, so the loop ends
		moved = false
		for _, of := range readers {
			for j, from := range of {
				to := leastLoaded(members, of)
				if to == nil || from != nil && from.load <= to.load+1 {
					continue
				}
				if from != nil {
					from.load--
				}
				of[j], to.load, moved = to, to.load+1, true
			}
		}
	}
	for i, of := range readers {
		for _, m := range of {
			m.gets = append(m.gets, pool[i])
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
