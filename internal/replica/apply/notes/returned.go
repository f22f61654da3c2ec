package notes

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/topics"
)

// Return is what a partition must remember about its replica's newest return.
type Return struct {
	// Returns is the value of topics.Binding.Returns that the lane has handled. While it is lower than the binding's value, the
	// partition's quarantine and notes describe the replica that was replaced.
	Returns uint64 `json:"returns,omitempty"`
	// Uncompared says that the replica has not passed the comparison yet.
	Uncompared bool `json:"uncompared,omitempty"`
	// Fault is the reason for which the replica was quarantined when its files disappeared.
	Fault string `json:"fault,omitempty"`
	// Suspect says that a quarantined replica disappeared, and that its return could not be detected by its topic id.
	Suspect bool `json:"suspect,omitempty"`
}

// OfReplicas returns the notes about the replicas of a bound topic, which another topic is about to replace.
func (n *Tables) OfReplicas(topic uint64, b topics.Binding) map[int32]topics.ReplicaNotes {
	all := make(map[int32]topics.ReplicaNotes)
	for _, tp := range n.notedPartitions(topic, b) {
		if notes := n.OfReplica(tp, b); notes != (topics.ReplicaNotes{}) {
			all[tp.Partition] = notes
		}
	}
	return all
}

// notedPartitions returns the partitions of a topic that may have notes, some of them more than once. It does not ask the lanes:
// after a restart, not every Raft group has opened its partitions yet.
func (n *Tables) notedPartitions(topic uint64, b topics.Binding) []fsm.TP {
	all := n.Quarantines.OfTopic(topic)
	for tp := range n.Flat.All() {
		if tp.Topic == topic {
			all = append(all, tp)
		}
	}
	for tp := range n.UncomparedKeys.All() {
		if tp.Topic == topic {
			all = append(all, tp)
		}
	}
	for _, former := range b.FormerNotes {
		for partition := range former.Partitions {
			all = append(all, fsm.TP{Topic: topic, Partition: partition})
		}
	}
	return all
}

// OfReplica returns the notes about one of those replicas.
func (n *Tables) OfReplica(tp fsm.TP, b topics.Binding) topics.ReplicaNotes {
	stored, _ := n.Returned.Get(tp)
	if stored.Returns != b.Returns { // the replica is being replaced again before its lane has handled its return
		return b.NotesAtReturn(tp.Partition)
	}

	notes := topics.ReplicaNotes{Fault: stored.Fault, Unproved: n.UncomparedKeys.Has(tp)}
	notes.FlatEnd, _ = n.Flat.Get(tp)
	if q, found := n.Quarantines.Get(tp); found && !topics.IsAboutUnboundTopic(q.Reason) {
		notes.Fault = q.Reason
	}
	return notes
}

// EditReturn changes a partition's Return. Only its lane may call it, unless the replica is quarantined.
func (n *Tables) EditReturn(tp fsm.TP, edit func(*Return)) error {
	old, _ := n.Returned.Get(tp)
	stored := old
	edit(&stored)
	if stored == old {
		return nil
	}

	if err := n.Returned.PutTogether(tp, stored); err != nil {
		return fmt.Errorf("store that a replica has returned (check the disk of data_dir): %w", err)
	}
	return nil
}
