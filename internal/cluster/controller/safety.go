package controller

import (
	"fmt"
	"slices"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/safety"
)

// countReplicas judges the cluster as lockstep status does. The caller must lead a Raft group, or have caught up with the
// catalog's leader.
func (l *links) countReplicas(announced map[int32]*announce.Announcement) *safety.Report {
	return safety.Count(safety.Observe(l.node, announced, true))
}

// unfit returns an error for each node of ids that cannot take over from a node that stops or is removed: it is unhealthy,
// excused, or its replicas are not complete. A witness only has to be able to vote.
func (c *Controller) unfit(ids []int32, announced map[int32]*announce.Announcement) (bad []error) {
	counted := c.countReplicas(announced)
	for _, id := range ids {
		why := announce.UnhealthyReason(announced[id])
		incomplete := counted.RecoverableIncompleteReason(id)
		switch {
		case c.node.IsWitness(id) && announce.CanVote(announced[id]):
		case why != "":
			bad = append(bad, fmt.Errorf("node %d %s", id, why))
		case slices.Contains(c.node.Excused(), id):
			bad = append(bad, fmt.Errorf("node %d is excused, and its broker has not caught up yet", id))
		case incomplete != "":
			bad = append(bad, fmt.Errorf("node %d %s", id, incomplete))
		}
	}
	return bad
}
