package monitor

import (
	"slices"

	"lockstep/fsm"
)

// Clients never see a witness. A group that it leads has no leader for them. But it counts for
// min.insync.replicas: what a leader acknowledges is on its disk until every broker has it. That
// ends while a node is excused, or no second broker gets the partition's records.

// addWitness corrects a view under construction, whose groups are complete.
func (c *Monitor) addWitness(s *Published, from *topicInputs, nodes []*fsm.CatalogNode) {
	witness, excused := c.node.Witness(), c.node.Excused()
	if witness == 0 {
		return
	}
	from.witness = slices.ContainsFunc(nodes, func(n *fsm.CatalogNode) bool {
		return n.ID == witness && (n.State == fsm.NodeMember || n.State == fsm.NodeLeaving)
	})
	if s.View.Witness = from.witness; from.witness {
		s.View.Replicas++
	}
	a := c.Announcements()[witness]
	counts := from.witness && len(excused) == 0 && CanVote(a) && !c.Gone(witness)
	for g, leader := range from.leaders {
		if leader == witness {
			s.Leaders[g], from.leaders[g] = -1, -1
		}
		// Its role may be that of the election which has just ended.
		from.witnessed = append(from.witnessed, counts && slices.Contains([]string{"follower", "candidate", "leader"}, a.Groups[g].Role))
		from.groupISR[g] = slices.DeleteFunc(from.groupISR[g], func(id int32) bool { return id != leader && slices.Contains(excused, id) })
	}
}
