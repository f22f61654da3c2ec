package fsm

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// MaxFactor is the highest replication factor of a Raft group.
const MaxFactor = 15

// Placement says which nodes hold a Raft group. Without a Placement, every node holds the
// group. The catalog's group never has one. A Placement is never modified.
type Placement struct {
	Group uint32 `json:"group"`
	// Nodes are sorted. Removed nodes and nodes that have yet to start take no part in the group, but a node that has yet to
	// start keeps its seat (its place in this list).
	Nodes []int32 `json:"nodes"`
	// Factor is how many nodes shall hold the group, if there are enough.
	Factor int `json:"factor"`
	// ChangeIndex is the Raft index of the last change.
	ChangeIndex uint64 `json:"since"`
}

// Includes says whether the node shall hold the group. p may be nil.
func (p *Placement) Includes(node int32) bool { return p == nil || slices.Contains(p.Nodes, node) }

// PlaceGroup moves a Raft group to a set of nodes.
type PlaceGroup struct {
	Group  uint32  `json:"group"`
	Nodes  []int32 `json:"nodes"`
	Factor int     `json:"factor"`
	// SeenIndex is the ChangeIndex that the proposer saw, 0 without a Placement. Of two concurrent requests, the second
	// is refused.
	SeenIndex uint64 `json:"since"`
}

func (c *Catalog) placeGroup(index uint64, a *PlaceGroup) (Result, bool) {
	changeIndex := uint64(0)
	if old := c.Placements[a.Group]; old != nil {
		changeIndex = old.ChangeIndex
	}
	members := c.countNodes(NodeMember)
	switch {
	case a.Group == CatalogGroup:
		return rejected(kerr.InvalidRequest.Code, "Raft group 0 holds the catalog and stays on every node"), false
	case c.witnessSeat() != nil:
		return rejected(kerr.InvalidRequest.Code, "node %d is a witness, so every node holds every Raft group: replace it by a node with a broker first", c.witnessSeat().ID), false
	case a.Factor < 1 || a.Factor > MaxFactor || a.Factor%2 == 0:
		return rejected(kerr.InvalidRequest.Code, "an odd number of nodes holds a Raft group, 1 to %d", MaxFactor), false
	case changeIndex != a.SeenIndex:
		return rejected(kerr.InvalidRequest.Code, "Raft group %d was placed by another command in the meantime: run lockstep rebalance again", a.Group), false
	case len(a.Nodes) != min(a.Factor, members) || !slices.IsSorted(a.Nodes):
		return rejected(kerr.InvalidRequest.Code, "group %d needs %d nodes, in order", a.Group, min(a.Factor, members)), false
	}
	for i, id := range a.Nodes {
		if n := c.Nodes[id]; n == nil || n.State != NodeMember || i > 0 && a.Nodes[i-1] == id {
			return rejected(kerr.InvalidRequest.Code, "node %d is not a member", id), false
		}
	}
	if other := c.changingNode(0); other != nil {
		return rejected(kerr.InvalidRequest.Code, "node %d is %s: changes go one at a time", other.ID, other.State), false
	}
	c.setPlacement(&Placement{Group: a.Group, Nodes: a.Nodes, Factor: a.Factor, ChangeIndex: index})
	return Result{}, true
}

func (c *Catalog) setPlacement(p *Placement) {
	placements := maps.Clone(c.Placements)
	if placements == nil {
		placements = make(map[uint32]*Placement)
	}
	placements[p.Group] = p
	c.Placements = placements
}

// reassignSeats gives a removed node's seats to the members with the fewest seats.
func (c *Catalog) reassignSeats(index uint64, id int32) {
	for _, group := range slices.Sorted(maps.Keys(c.Placements)) {
		p := c.Placements[group]
		if !p.Includes(id) {
			continue
		}
		nodes := slices.DeleteFunc(slices.Clone(p.Nodes), func(n int32) bool { return n == id })
		if next := c.leastSeated(nodes, id); next != 0 {
			nodes = append(nodes, next)
			slices.Sort(nodes)
		}
		c.setPlacement(&Placement{Group: group, Nodes: nodes, Factor: p.Factor, ChangeIndex: index})
	}
}

// leastSeated returns the member with the fewest seats that is neither in nodes nor the
// removed node, 0 if there is none.
func (c *Catalog) leastSeated(nodes []int32, removed int32) (least int32) {
	seats := make(map[int32]int)
	for _, p := range c.Placements {
		for _, id := range p.Nodes {
			seats[id]++
		}
	}
	for _, id := range slices.Sorted(maps.Keys(c.Nodes)) {
		if id == removed || c.Nodes[id].State != NodeMember || slices.Contains(nodes, id) {
			continue
		}
		if least == 0 || seats[id] < seats[least] {
			least = id
		}
	}
	return least
}

// fillSeats gives a new node all free seats.
func (c *Catalog) fillSeats(index uint64, id int32) {
	for _, group := range slices.Sorted(maps.Keys(c.Placements)) {
		p := c.Placements[group]
		if len(p.Nodes) >= p.Factor || p.Includes(id) {
			continue
		}
		nodes := append(slices.Clone(p.Nodes), id)
		slices.Sort(nodes)
		c.setPlacement(&Placement{Group: group, Nodes: nodes, Factor: p.Factor, ChangeIndex: index})
	}
}

// spread assigns partitions [len(have), total) to Raft groups, round-robin. Once groups have placements, group 0 gets no more
// partitions, because every node holds it.
func (c *Catalog) spread(have []uint32, topic uint64, total int32, groups uint32) []uint32 {
	first := uint32(0)
	if len(c.Placements) > 0 && groups > 1 {
		first = 1
		groups--
	}
	out := slices.Clone(have)
	for n := uint64(len(have)); n < uint64(total); n++ {
		out = append(out, first+uint32((topic-1+n)%uint64(groups)))
	}
	return out
}

func (c *Catalog) decodePlacements(r *stateReader, placements []Placement) {
	for i := range placements {
		p := &placements[i]
		if p.Group == CatalogGroup || p.Factor < 1 || p.Factor > MaxFactor || !slices.IsSorted(p.Nodes) {
			r.Fail("group %d has the placement %v with factor %d", p.Group, p.Nodes, p.Factor)
			return
		}
		if c.Placements == nil {
			c.Placements = make(map[uint32]*Placement, len(placements))
		}
		c.Placements[p.Group] = p
	}
}
