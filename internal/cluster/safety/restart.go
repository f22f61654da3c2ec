package safety

import (
	"fmt"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

// RestartObstacle returns why a restarted node might not come back, according to one node's announcement. It returns "" if there is
// no such reason.
func RestartObstacle(a *announce.Announcement) string {
	if a == nil {
		return ""
	}

	if reason := a.Reason(); reason.Text != "" && finding.New(reason.Kind, "").ForbidsRestart() {
		return fmt.Sprintf("node %d reports that %s", a.Node, reason.Text)
	}
	for _, f := range a.Findings.All {
		if f.ForbidsRestart() {
			return fmt.Sprintf("node %d reports that %s", a.Node, f.What)
		}
	}
	return ""
}

// blockRestarts marks every node as needed while any node reports an obstacle to a restart. One node's obstacle concerns the others
// too. For example, a node whose DNS lookups fail cannot find a peer that returns at a new address.
func (r *Report) blockRestarts(c *Cluster) {
	for _, reporter := range c.Nodes {
		why := RestartObstacle(c.Announced[reporter.ID])
		if why == "" {
			continue
		}

		for _, n := range c.Nodes {
			if r.Needed[n.ID] == "" {
				r.Needed[n.ID] = why
			}
		}
	}
}
