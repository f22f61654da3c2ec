package status

import (
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
)

// NodeState is a node's state as the asked node sees it.
type NodeState string

const (
	NodeUp       NodeState = "up"       // its last announcement is still valid
	NodeStopping NodeState = "stopping" // it has announced that it stops
	NodeSuspect  NodeState = "suspect"  // its last announcement has expired: it may be slow or cut off
	NodeDown     NodeState = "down"     // its process is gone, or it has been silent for downAfter
)

// downAfter is when silence alone counts as down.
const downAfter = 10 * time.Second

// nodeState decides by the time of a node's last announcement (zero if there was none), whether
// that is still valid, and when the node's process was last found gone.
func nodeState(alive, stopping bool, heard, gone, now time.Time) NodeState {
	switch {
	case alive && stopping:
		return NodeStopping
	case alive:
		return NodeUp
	case gone.After(heard), heard.IsZero(), now.Sub(heard) > downAfter:
		return NodeDown
	}
	return NodeSuspect
}

// addState adds what a node does not report itself.
func (c *Reporter) addState(n *Node, report *monitor.Announcement, coordinator int32) {
	now, heard := time.Now(), c.monitor.Heard(n.ID)
	n.Silent = -1
	if !heard.IsZero() {
		n.Silent = now.Sub(heard).Round(time.Millisecond)
	}
	n.State = nodeState(n.Alive, report != nil && report.Stopping, heard, c.node.DiedAt(n.ID), now)
	if n.ID == coordinator {
		n.Coordinators = fsm.CoordinatorSlots
	}
}
