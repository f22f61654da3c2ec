package safety

import (
	"fmt"

	"lockstep/internal/cluster/monitor"
	"lockstep/internal/sys/finding"
)

// RestartObstacle says why a restart might not bring a node back, going by what one node has announced. It is "" if nothing does.
func RestartObstacle(a *monitor.Announcement) string {
	if a == nil {
		return ""
	}

	if reason := a.Reason(); reason.Text != "" && finding.New(reason.Kind, "").ForbidsRestart() {
		return fmt.Sprintf("node %d reports that %s", a.Node, reason.Text)
	}
	for _, f := range a.Findings.Values() {
		if f.ForbidsRestart() {
			return fmt.Sprintf("node %d reports that %s", a.Node, f.What)
		}
	}
	return ""
}

// holdRestarts marks every node as needed while any of them reports an obstacle. The obstacle of one also concerns the others: a
// node that cannot look up its peers does not find one that returns at a new address.
func (r *Report) holdRestarts(c *Cluster) {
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
