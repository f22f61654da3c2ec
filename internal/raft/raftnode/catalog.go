package raftnode

import (
	"maps"
	"slices"

	"lockstep/fsm"
)

// These methods read the local copy of the catalog. Any goroutine may call them.

// FeatureLevel returns the feature level that every member supports. Commands of a higher level must not be proposed.
func (n *Node) FeatureLevel() (level int) {
	n.Catalog().Read(func(g *fsm.Group) { level = g.Catalog.FeatureLevel })
	return level
}

// CatalogNodes returns the nodes, and the index at which they were read.
func (n *Node) CatalogNodes() (index uint64, nodes map[int32]*fsm.CatalogNode) {
	n.Catalog().Read(func(g *fsm.Group) {
		index = g.Index
		nodes = maps.Clone(g.Catalog.Nodes)
	})
	return index, nodes
}

// KnownNodes returns the ids of the node's peers and of the catalog's nodes, ascending.
func (n *Node) KnownNodes(nodes map[int32]*fsm.CatalogNode) []int32 {
	ids := slices.AppendSeq(n.Peers(), maps.Keys(nodes))
	slices.Sort(ids)
	return slices.Compact(ids)
}

// ListedNodes returns the nodes that status shows: all but the removed ones, including unregistered initial members.
func (n *Node) ListedNodes(nodes map[int32]*fsm.CatalogNode) []int32 {
	if len(nodes) == 0 && n.isAboutToStartAlone() {
		return []int32{n.cfg.NodeID}
	}
	return slices.DeleteFunc(n.KnownNodes(nodes), func(id int32) bool {
		return nodes[id] != nil && nodes[id].State == fsm.NodeGone
	})
}

// Remaining drops the nodes from ids that are leaving or gone. The order stays.
func (n *Node) Remaining(ids []int32) []int32 {
	_, nodes := n.CatalogNodes()
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return nodes[id] != nil && !nodes[id].BelongsInGroups() })
}

// Placements returns the nodes assigned to each Raft group. A group without an entry is on every node. The caller must not
// change the result.
func (n *Node) Placements() (places map[uint32]*fsm.Placement) {
	n.Catalog().Read(func(g *fsm.Group) { places = g.Catalog.Placements })
	return places
}

// IsAlone reports whether this node is the whole cluster.
func (n *Node) IsAlone() (alone bool) {
	n.Catalog().Read(func(g *fsm.Group) { alone = g.Catalog.HasOneNode() })
	return alone && len(n.Catalog().Servers()) == 1
}

// TopicNamed returns the topic with that name, nil if there is none.
func (n *Node) TopicNamed(name string) (t *fsm.CatalogTopic) {
	n.Catalog().Read(func(g *fsm.Group) {
		if t = g.Catalog.TopicByName(name); t != nil && t.State == fsm.TopicDeleting {
			t = nil
		}
	})
	return t
}

// AcceptedLoss returns the offsets of a partition that an operator has declared lost.
func (n *Node) AcceptedLoss(tp fsm.TP) (l fsm.Loss, ok bool) {
	n.Catalog().Read(func(g *fsm.Group) { l, ok = g.Catalog.Loss(tp) })
	return l, ok
}

// LostRanges returns the lost offset ranges that brokers have filled. The caller must not change them.
func (n *Node) LostRanges() (lost fsm.LostRanges) {
	n.Catalog().Read(func(g *fsm.Group) { lost = g.Catalog.Lost })
	return lost
}

// Without returns a copy of ids without one node, which need not be among them.
func Without(ids []int32, node int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return id == node })
}
