package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
)

// A node's checkpoint passes over a quarantined partition, so no Raft log keeps its records for that
// broker. With one other broker or a witness, the same holds for a partition that it copies. Such a
// replica is not in sync, and the witness cannot stand in for it.

// lack names a node's replicas of that kind in a Raft group.
type lack struct {
	node  int32
	group uint32
	tp    fsm.TP // zero: too many to list, so it may be any
}

// noteLacks reads them from the nodes' last announcements: a replica stays incomplete when its node goes away.
func (f *topicInputs) noteLacks(last map[int32]*Announcement) {
	copiesCount := f.witness || len(f.replicas) <= 2
	for _, id := range f.replicas {
		if last[id] == nil {
			continue
		}
		for g := range last[id].Groups {
			var found []lack
			listed := 0
			rep := &last[id].Groups[g]
			for _, p := range rep.Offline {
				state := apply.State(p.State)
				if incomplete(state) {
					listed++
				}
				if incomplete(state) && (copiesCount || state != apply.StateCopying) {
					found = append(found, lack{id, uint32(g), fsm.TP{Topic: p.TopicID, Partition: p.Partition}})
				}
			}
			if listed == maxOffline && rep.Incomplete > listed && len(found) > 0 {
				found = []lack{{node: id, group: uint32(g)}}
			}
			f.lacks = append(f.lacks, found...)
		}
	}
}

// keeping returns those of ids whose broker gets the next record of a partition. The leader's does.
func (f *topicInputs) keeping(ids []int32, group uint32, tp fsm.TP, leader int32) []int32 {
	for _, l := range f.lacks {
		if l.group == group && l.node != leader && (l.tp == tp || l.tp == fsm.TP{}) {
			ids = slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return id == l.node })
		}
	}
	return ids
}

// noteMembers notes whose brokers the Raft logs will go on waiting for.
func (f *topicInputs) noteMembers(nodes []*fsm.CatalogNode) {
	for _, n := range nodes {
		if n.State == fsm.NodeMember && !n.Witness {
			f.members = append(f.members, n.ID)
		}
		f.replacing = f.replacing || n.PreviousIncarnation != "" && (n.State == fsm.NodeAwaited || n.State == fsm.NodeJoining)
	}
}
