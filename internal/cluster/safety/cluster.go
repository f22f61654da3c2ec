package safety

import (
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
)

// Cluster is the input of Count.
type Cluster struct {
	Nodes  []Node  // by ascending id
	Groups []Group // by id
	// Announced has the unexpired announcements, by node.
	Announced map[int32]*announce.Announcement
	// Current is true if Groups lists all partitions. Otherwise a group that looks empty may have some.
	Current bool
}

// Node is what the catalog says of a node.
type Node struct {
	ID          int32
	Incarnation string // the id of its data_dir; empty if the catalog does not have the node yet
	State       fsm.NodeState
	Witness     bool // it votes, and has no broker
	Excused     bool // the Raft logs do not wait for its broker
	Rejected    bool // a peer rejects it, for example because it has lost its disk

	CutOffFrom []int32 // the running nodes from which it receives no announcements
}

// Group is a Raft group.
type Group struct {
	Placed []int32 // empty if every node holds it
	fsm.OpenPartitions
	// Catalog is asked only about incomplete replicas, so counting a healthy cluster costs the same at any size.
	Catalog Catalog
}

// Catalog describes the partitions of one Raft group that clients can see.
type Catalog interface {
	Find(tp fsm.TP) (p Partition, found bool)
	List() []Partition
}

// Partition is a partition that clients can see.
type Partition struct {
	TP      fsm.TP
	Topic   string
	Adopted bool // it has adopted or restored records, which no Raft log has
}

func (g *Group) isPlacedOn(id int32) bool { return len(g.Placed) == 0 || slices.Contains(g.Placed, id) }

// Observe returns the cluster as a node sees it. current says that the node's catalog is up to date. Any goroutine.
func Observe(n *raftnode.Node, announced map[int32]*announce.Announcement, current bool) Cluster {
	c := Cluster{Groups: observeGroups(n), Announced: announced, Current: current}
	_, registered := n.CatalogNodes()
	rejected := n.RejectedPeers()

	for _, id := range n.ListedNodes(registered) {
		node := Node{ID: id, Witness: n.IsWitness(id), Rejected: rejected[id].Text != ""}
		if reg := registered[id]; reg != nil {
			node.Incarnation = reg.Incarnation
			node.State = reg.State
			node.Excused = reg.Excused
			node.Witness = node.Witness || reg.Witness
		}
		for _, a := range announced {
			node.Rejected = node.Rejected || a.RejectedPeers[id] != ""
			if own := announced[id]; own != nil && own.FailsToHear(a) {
				node.CutOffFrom = append(node.CutOffFrom, a.Node)
			}
		}
		c.Nodes = append(c.Nodes, node)
	}
	return c
}

func observeGroups(n *raftnode.Node) []Group {
	groups := make([]Group, len(n.Groups()))
	byGroup := sync.OnceValue(func() map[uint32][]Partition { return listPartitions(n) })
	n.Catalog().Read(func(s *fsm.Group) {
		for id := range uint32(len(groups)) {
			groups[id] = Group{OpenPartitions: s.Catalog.OpenPartitions(id), Catalog: catalogOf{n, id, byGroup}}
			if p := s.Catalog.Placements[id]; p != nil {
				groups[id].Placed = p.Nodes
			}
		}
	})
	return groups
}

// catalogOf implements Catalog.
type catalogOf struct {
	node  *raftnode.Node
	group uint32
	// byGroup is shared by all Raft groups, so that the catalog is listed at most once.
	byGroup func() map[uint32][]Partition
}

func (c catalogOf) Find(tp fsm.TP) (Partition, bool) {
	var t *fsm.CatalogTopic
	c.node.Catalog().Read(func(s *fsm.Group) { t = s.Catalog.Topics[tp.Topic] })
	groups := t.OpenGroups()
	if tp.Partition < 0 || int(tp.Partition) >= len(groups) || groups[tp.Partition] != c.group {
		return Partition{}, false
	}
	return partitionOf(t, tp.Partition), true
}

func (c catalogOf) List() []Partition { return c.byGroup()[c.group] }

func listPartitions(n *raftnode.Node) map[uint32][]Partition {
	byGroup := make(map[uint32][]Partition)
	n.Catalog().Read(func(s *fsm.Group) {
		for _, t := range s.Catalog.Topics {
			for number, group := range t.OpenGroups() {
				byGroup[group] = append(byGroup[group], partitionOf(t, int32(number)))
			}
		}
	})
	return byGroup
}

func partitionOf(t *fsm.CatalogTopic, number int32) Partition {
	return Partition{TP: fsm.TP{Topic: t.ID, Partition: number}, Topic: t.Name, Adopted: t.HasAdoptedRecords(number)}
}
