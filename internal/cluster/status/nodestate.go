package status

import (
	"time"

	"lockstep/internal/cluster/announce"
)

// NodeState is a node's liveness, as seen by the node that serves the status request.
type NodeState string

const (
	NodeUp       NodeState = "up"       // its last announcement has not expired
	NodeStopping NodeState = "stopping" // it has announced that it stops
	NodeSuspect  NodeState = "suspect"  // its last announcement has expired: it may be slow or cut off
	NodeDown     NodeState = "down"     // its process is gone, or it has been unreachable for downAfter
)

// downAfter is how long a node must be unreachable to count as down without other evidence.
const downAfter = 10 * time.Second

// nodeState derives the state. heard is the time of the last announcement, or zero; gone is when the node's process was last
// found dead.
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

// addState adds the fields that this node derives, rather than the peer reports.
func (r *Reporter) addState(n *Node, report *announce.Announcement) {
	now := time.Now()
	heard := r.monitor.Heard(n.ID)
	n.Silent = -1
	if !heard.IsZero() {
		n.Silent = now.Sub(heard).Round(time.Millisecond)
	}
	n.State = nodeState(n.Alive, report != nil && report.Stopping, heard, r.node.DiedAt(n.ID), now)
}
