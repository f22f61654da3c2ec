package announce

import (
	"strconv"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/quorum"
)

// CommonFeatureLevel returns the highest feature level that every member supports, and what holds it back. A member that is
// down blocks any upgrade, since it may return with an older build. Nodes that have not joined yet are ignored, as are initial
// members that have never started: if their build is older, they stop at the entry that raised the level.
func CommonFeatureLevel(n *raftnode.Node, nodes map[int32]*fsm.CatalogNode, announced map[int32]*Announcement) (level int, why string) {
	level = fsm.FeatureLevel
	for _, id := range n.ListedNodes(nodes) {
		a := announced[id]
		known := nodes[id]
		switch {
		case known != nil && known.State == fsm.NodeAwaited:
		case a == nil && known == nil && !n.KnowsIncarnation(id):
		case a == nil:
			return 0, "node " + itoa(id) + " is down, and its build is not known"
		case a.Stopping:
			return 0, "node " + itoa(id) + " is stopping, and may come back with an older build"
		case a.FeatureLevel < level:
			level = a.FeatureLevel
			why = "node " + itoa(id) + " runs an older build: " + a.Version
		}
	}
	return level, why
}

// MajorityCanServe reports whether a majority of the voters is up, and supports fsm.MinServingLevel. A member that is down need not
// hold that level back: if it returned with an older release, this release would reject it anyway.
func MajorityCanServe(n *raftnode.Node, announced map[int32]*Announcement) bool {
	return quorum.Includes(n.Catalog().Voters(), func(id int32) bool {
		a := announced[id]
		return a != nil && !a.Stopping && a.FeatureLevel >= fsm.MinServingLevel
	})
}

// RunningFeatureLevel returns the highest feature level that all running nodes support, among those that can serve.
func RunningFeatureLevel(announced map[int32]*Announcement) int {
	level := fsm.FeatureLevel
	for _, a := range announced {
		if a != nil && a.FeatureLevel >= fsm.MinServingLevel {
			level = min(level, a.FeatureLevel)
		}
	}
	return level
}

func itoa(n int32) string { return strconv.Itoa(int(n)) }

// BrokerAuthorizers groups the nodes by whether their broker has an authorizer.
type BrokerAuthorizers struct {
	With, Without []int32
	Unknown       []int32 // the node or its broker is down, or the broker does not say
}

// CompareAuthorizers classifies every node that has a broker, except those that have not joined yet.
func CompareAuthorizers(n *raftnode.Node, announced map[int32]*Announcement) (all BrokerAuthorizers) {
	_, nodes := n.CatalogNodes()
	for _, id := range n.WithBroker(n.ListedNodes(nodes)) {
		switch a := announced[id]; {
		case nodes[id] != nil && nodes[id].State == fsm.NodeAwaited:
		case a == nil || !a.Broker.Up || a.Broker.Authorizer == nil:
			all.Unknown = append(all.Unknown, id)
		case *a.Broker.Authorizer:
			all.With = append(all.With, id)
		default:
			all.Without = append(all.Without, id)
		}
	}
	return all
}
