package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// partitionSet has ascending partitions by topic id.
type partitionSet map[uint64][]int32

// newPartitionSet sorts its argument.
func newPartitionSet(partitions []fsm.TP) partitionSet {
	slices.SortFunc(partitions, fsm.TP.Compare)
	s := make(partitionSet)
	for _, tp := range slices.Compact(partitions) {
		s[tp.Topic] = append(s[tp.Topic], tp.Partition)
	}
	return s
}

func (s partitionSet) has(tp fsm.TP) bool {
	_, found := slices.BinarySearch(s[tp.Topic], tp.Partition)
	return found
}

// ownCreating returns the partitions in notReady that only wait for the local broker to create them, and have never had a record.
// notReady must be sorted. A partition is left out once it is stuck or damaged, because it is then listed as missing. Any goroutine.
func (m *Monitor) ownCreating(g *raftnode.Group, notReady []fsm.TP, rep *GroupReport) partitionSet {
	if len(notReady) == 0 || !m.ownBroker().servesClients() {
		return nil
	}
	if rep.Missing.All && rep.Incomplete > 0 { // the faulty ones are not listed
		return nil
	}

	faulty := partitionSet(rep.Missing.Partitions)
	creating := make(partitionSet)
	g.Read(func(s *fsm.Group) {
		for _, tp := range notReady {
			if p := s.Partitions[tp]; p != nil && p.NextOffset == 0 && !faulty.has(tp) {
				creating[tp.Topic] = append(creating[tp.Topic], tp.Partition)
			}
		}
	})
	return creating
}

// BeingCreated counts the unserved partitions that only wait for their leader's broker to create them, which is not a failure.
func (pub *Published) BeingCreated() (n int) {
	for _, t := range pub.View.Topics.All() {
		for i, p := range t.Partitions {
			if p.NextLeader > 0 && p.NextLeader == pub.Leaders[pub.topics.routes[t.ID][i]] {
				n++
			}
		}
	}
	return n
}
