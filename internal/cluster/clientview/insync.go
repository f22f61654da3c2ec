package clientview

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/replicastate"
)

// A replica may be out of sync although its node and broker are up (replicastate.State.IsInSync). The witness does not count in the
// place of such a replica.

// replicaOf is one node's part of a Raft group.
type replicaOf struct {
	node  int32
	group uint32
}

// noteOutOfSync collects those replicas from each node's last announcement. An expired announcement counts too, because a replica
// stays damaged while its node is down.
func (in *topicInputs) noteOutOfSync(last map[int32]*announce.Announcement) {
	holders := in.holders()
	hasThreeBrokers := !in.witness && len(holders) > 2
	isOut := func(s replicastate.State) bool { return !s.IsInSync(hasThreeBrokers) }

	in.outOfSync = make(map[replicaOf]replicastate.Set)
	in.allOutOfSync = make(map[replicaOf]bool)
	for _, id := range holders {
		if last[id] == nil {
			continue
		}
		for g := range last[id].Groups {
			table := &last[id].Groups[g].Table
			if isOut(table.Others) {
				in.allOutOfSync[replicaOf{id, uint32(g)}] = true
			} else if some := table.Select(isOut); some != nil {
				in.outOfSync[replicaOf{id, uint32(g)}] = some
			}
		}
	}
}

// receivingNodes filters ids to the nodes whose broker will receive the partition's next record. The leader always does.
func (in *topicInputs) receivingNodes(ids []int32, group uint32, tp fsm.TP, leader int32) []int32 {
	isOut := func(id int32) bool {
		replica := replicaOf{id, group}
		return id != leader && (in.allOutOfSync[replica] || in.outOfSync[replica].Has(tp))
	}
	if !slices.ContainsFunc(ids, isOut) {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(ids), isOut)
}
