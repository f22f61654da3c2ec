package monitor

import (
	"cmp"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
)

// Two kinds of replica are left out of the ISR, and the witness does not count in their place. The first is a quarantined replica:
// its node's checkpoint skips the partition, so its Raft log retains no new records for it. The second is a replica that is being copied
// in a cluster with a witness or only two brokers, because the older records then have only one copy.

// incompleteReplica identifies one such replica.
type incompleteReplica struct {
	node  int32
	group uint32
	tp    fsm.TP // zero: the offline list was capped, so any partition may be affected
}

// noteIncompleteReplicas collects these replicas from each node's last announcement. An expired announcement counts too, because a
// replica stays incomplete while its node is down.
func (in *topicInputs) noteIncompleteReplicas(last map[int32]*Announcement) {
	holders := in.holders()
	copiesCount := in.witness || len(holders) <= 2
	for _, id := range holders {
		if last[id] == nil {
			continue
		}
		for g := range last[id].Groups {
			var found []incompleteReplica
			listed := 0
			rep := &last[id].Groups[g]
			for _, p := range rep.Offline {
				state := apply.State(p.State)
				if incomplete(state) {
					listed++
				}
				if incomplete(state) && (copiesCount || state != apply.StateCopying) {
					found = append(found, incompleteReplica{id, uint32(g), fsm.TP{Topic: p.TopicID, Partition: p.Partition}})
				}
			}
			if listed == maxOffline && rep.Incomplete > listed && len(found) > 0 {
				found = missingReplicas(id, rep)
			}
			if rep.Suspended {
				found = []incompleteReplica{{node: id, group: rep.Group}}
			}
			in.incompleteReplicas = append(in.incompleteReplicas, found...)
		}
	}
	slices.SortFunc(in.incompleteReplicas, incompleteReplica.compare)
}

func (r incompleteReplica) compare(o incompleteReplica) int {
	return cmp.Or(cmp.Compare(r.node, o.node), cmp.Compare(r.group, o.group), r.tp.Compare(o.tp))
}

// missingReplicas is used instead of the offline list when that list was capped. Otherwise the copy of one large topic would remove
// the node from the ISR of every topic in the group.
func missingReplicas(node int32, rep *GroupReport) (all []incompleteReplica) {
	if rep.Missing == nil || rep.Missing.All {
		return []incompleteReplica{{node: node, group: rep.Group}}
	}

	for topic, partitions := range rep.Missing.Partitions {
		for _, n := range partitions {
			all = append(all, incompleteReplica{node, rep.Group, fsm.TP{Topic: topic, Partition: n}})
		}
	}
	return all
}

// receivingNodes filters ids to the nodes whose broker will receive the partition's next record. The leader always does.
func (in *topicInputs) receivingNodes(ids []int32, group uint32, tp fsm.TP, leader int32) []int32 {
	isIncomplete := func(id int32) bool {
		_, this := slices.BinarySearchFunc(in.incompleteReplicas, incompleteReplica{id, group, tp}, incompleteReplica.compare)
		_, all := slices.BinarySearchFunc(in.incompleteReplicas, incompleteReplica{node: id, group: group}, incompleteReplica.compare)
		return id != leader && (this || all)
	}

	if !slices.ContainsFunc(ids, isIncomplete) {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(ids), isIncomplete)
}
