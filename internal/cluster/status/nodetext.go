package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/words"
)

// StateText returns a node's state in words, such as "up, drained" or "down for 58 s".
func (n *Node) StateText() string {
	text := "up"
	switch {
	case n.inOtherCluster():
		text = "in another cluster"
	case n.Membership == string(fsm.NodeAwaited):
		return n.Membership
	case n.isOutside():
		text = "not voting"
	case !n.Alive:
		text = n.absence().String()
	case n.State == NodeStopping:
		text = "stopping"
	case n.ProblemKind == finding.StandsStill:
		text = "stalled"
	}

	if n.Membership != "" {
		text += ", " + n.Membership
	}
	if n.Excused {
		text += ", excused"
	}
	if n.Drained {
		text += ", drained"
	}
	return text
}

// isOutside reports whether a node is running, but does not take part in the cluster. It does not consult the catalog, because a
// node that restarts without a majority may not have read any of it.
func (n *Node) isOutside() bool {
	kind := n.ProblemKind
	return kind != "" && kind != finding.NodeJoining && kind != finding.NodeUnavailable && kind != finding.StandsStill
}

// absence returns n.Absence, or the zero value for a node that is up.
func (n *Node) absence() *Absence {
	return cmp.Or(n.Absence, &Absence{})
}

// DiskFree returns the free space of a node's fullest disk, "" if it is not known.
func (n *Node) DiskFree() string {
	if n.Disk == nil {
		return ""
	}

	// While the broker is down, the figure is the last one that it reported, and that disk may be gone.
	ofBroker := !n.Disk.BrokerUnknown && !n.Disk.InDataDir
	if n.Broker.State == "down" && ofBroker && !n.diskIsFull() {
		return ""
	}
	return progress.Bytes(max(n.Disk.Room, 0))
}

// Refills counts how often since its start the node has found a replica empty, or shorter than it was.
func (n *Node) Refills() uint64 {
	if n.Recovery == nil {
		return 0
	}
	return n.Recovery.Paths[apply.PathWiped] + n.Recovery.Paths[apply.PathShorter]
}

// Behind says how far a node's broker is behind, "" if by less than a second.
func (s *Cluster) Behind(n *Node) string {
	if r := n.Recovery; r != nil && r.Copy != nil {
		return fmt.Sprintf("copying, %.0f%%, %s", r.Copy.Percent, r.Copy.TimeLeft())
	}

	worst := new(Replica)
	for _, m := range s.replicasOf(n) {
		if m.LagSeconds > worst.LagSeconds {
			worst = m
		}
	}

	if worst.LagSeconds < 1 {
		return ""
	}
	return progress.Seconds(worst.LagSeconds) + " behind" + worst.TimeLeft()
}

func (s *Cluster) replicasOf(n *Node) (all []*Replica) {
	for _, g := range s.Groups {
		for i := range g.Members {
			if g.Members[i].Node == n.ID {
				all = append(all, &g.Members[i])
			}
		}
	}
	return all
}

// node returns the node with an id, or an empty one if it is not listed.
func (s *Cluster) node(id int32) *Node {
	if i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.ID == id }); i >= 0 {
		return &s.Nodes[i]
	}
	return new(Node)
}

// AskedNode returns the node that made the report, or an empty one if it is not listed yet.
func (s *Cluster) AskedNode() *Node { return s.node(s.NodeID) }

// nodesWhere returns the ids of the nodes that match.
func (s *Cluster) nodesWhere(match func(*Node) bool) (ids []int32) {
	for i := range s.Nodes {
		if match(&s.Nodes[i]) {
			ids = append(ids, s.Nodes[i].ID)
		}
	}
	return ids
}

// NodeList returns words such as "node 2" or "nodes 1, 2 and 3".
func NodeList(ids []int32) string {
	names := words.Each(ids)
	last := len(names) - 1
	switch last {
	case -1:
		return "no node"
	case 0:
		return "node " + names[0]
	}
	return "nodes " + strings.Join(names[:last], ", ") + " and " + names[last]
}
