package status

import (
	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

// addUnregistered reports a running node that is not in the catalog. A catalog that has not caught up, as after a restart, says
// nothing about the other nodes. The problem is then the asked node's own, which keeps the cluster from counting as healthy.
func (r *Reporter) addUnregistered(n *Node, announced map[int32]*announce.Announcement, registered map[int32]*fsm.CatalogNode, current bool) {
	if !n.Alive || n.Problem != "" {
		return
	}

	switch {
	case current && registered[n.ID] == nil:
		n.Problem = "not in the catalog yet: clients do not see it"
	case !current && n.ID == r.self && hasUnregistered(announced, registered):
		n.Problem = "its copy of the cluster's metadata has not caught up yet"
	default:
		return
	}
	n.ProblemKind = finding.NodeUnavailable
}

func hasUnregistered(announced map[int32]*announce.Announcement, registered map[int32]*fsm.CatalogNode) bool {
	for id := range announced {
		if registered[id] == nil {
			return true
		}
	}
	return false
}
