package clientview

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
)

// Clients never see a witness; a group that it leads appears leaderless. But it counts for min.insync.replicas, because its
// Raft log retains acknowledged records until every broker has them. It stops counting while a node is excused, or no second
// broker receives the partition's records.

// addWitness applies these rules to the view that is being built. Call it after addGroups.
func (pb *Publisher) addWitness(s *Published, from *topicInputs, nodes []*fsm.CatalogNode) {
	from.witness = slices.ContainsFunc(nodes, func(n *fsm.CatalogNode) bool { return n.Witness && n.Returns() })
	witness := pb.node.Witness()
	excused := pb.node.Excused()
	member := slices.ContainsFunc(nodes, func(n *fsm.CatalogNode) bool {
		return n.ID == witness && (n.State == fsm.NodeMember || n.State == fsm.NodeLeaving)
	})
	from.witness = from.witness || member
	if from.witness {
		s.View.Witness = true
		s.View.Replicas++
	}
	if witness == 0 {
		return
	}

	a := pb.monitor.Announcements()[witness]
	counts := member && len(excused) == 0 && announce.CanVote(a) && !pb.monitor.Gone(witness)
	for g, leader := range from.leaders {
		if leader == witness {
			s.Leaders[g] = -1
			from.leaders[g] = -1
		}
		// Any active role counts: the reported role may date from an election that has just ended.
		from.witnessed = append(from.witnessed, counts && slices.Contains([]string{"follower", "candidate", "leader"}, a.Groups[g].Role))
		from.groupISR[g] = slices.DeleteFunc(from.groupISR[g], func(id int32) bool { return id != leader && slices.Contains(excused, id) })
	}
}
