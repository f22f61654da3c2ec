package replicastate

import (
	"iter"
	"slices"

	"lockstep/fsm"
)

// Set has ascending partition numbers by topic id.
type Set map[uint64][]int32

// SetOf sorts its argument. It returns nil if there are no partitions.
func SetOf(partitions ...fsm.TP) Set {
	if len(partitions) == 0 {
		return nil
	}

	slices.SortFunc(partitions, fsm.TP.Compare)
	s := make(Set)
	for _, tp := range slices.Compact(partitions) {
		s[tp.Topic] = append(s[tp.Topic], tp.Partition)
	}
	return s
}

// Has reports whether a partition is in the set.
func (s Set) Has(tp fsm.TP) bool {
	_, found := slices.BinarySearch(s[tp.Topic], tp.Partition)
	return found
}

// Len returns the number of partitions.
func (s Set) Len() (n int) {
	for _, numbers := range s {
		n += len(numbers)
	}
	return n
}

// All yields the partitions in no particular order.
func (s Set) All() iter.Seq[fsm.TP] {
	return func(yield func(fsm.TP) bool) {
		for topic, numbers := range s {
			for _, n := range numbers {
				if !yield(fsm.TP{Topic: topic, Partition: n}) {
					return
				}
			}
		}
	}
}

// DifferingTopics returns the topics of which two sets have different partitions.
func (s Set) DifferingTopics(other Set) (topics []uint64) {
	for topic, numbers := range s {
		if !slices.Equal(numbers, other[topic]) {
			topics = append(topics, topic)
		}
	}
	for topic := range other {
		if _, both := s[topic]; !both {
			topics = append(topics, topic)
		}
	}
	return topics
}
