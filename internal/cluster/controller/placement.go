package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
)

// PlacementReport shows which nodes host each Raft group, and where lockstep rebalance would move it.
type PlacementReport struct {
	Factor int              `json:"factor"` // replication.factor of the asked node
	Groups []GroupPlacement `json:"groups"`
	// Witness is the voter without a broker, 0 if there is none. With a witness, every node hosts every group.
	Witness int32 `json:"witness,omitempty"`
}

// GroupPlacement is one group of a PlacementReport.
type GroupPlacement struct {
	Group  uint32  `json:"group"`
	Votes  []int32 `json:"votes"`            // voters
	Learns []int32 `json:"learns,omitempty"` // learners
	// Placed are the nodes that an operator placed the group on; empty if every node holds it.
	Placed []int32 `json:"ordered,omitempty"`
	Since  uint64  `json:"since,omitempty"` // the catalog index of that placement
	Moving bool    `json:"moving,omitempty"`
	// Target is where a rebalance would place it.
	Target []int32 `json:"target"`
	// Again is set if a rebalance would create or change the group's placement.
	Again bool `json:"again,omitempty"`
}

// Placement reports on every group except the catalog's. It is safe for concurrent use.
func (c *Controller) Placement() PlacementReport {
	out := PlacementReport{Factor: c.cfg.ReplicationFactor, Groups: []GroupPlacement{}, Witness: c.node.Witness()}
	_, nodes := c.node.CatalogNodes()
	places := c.node.Placements()
	announced := c.view.Announcements()
	var members []int32
	racks := make(map[int32]string)
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if nodes[id].State == fsm.NodeMember {
			members = append(members, id)
			racks[id] = nodes[id].Rack
		}
	}
	now := make(map[uint32][]int32)
	for _, g := range c.node.Groups() {
		if g.ID == fsm.CatalogGroup {
			continue
		}
		r := c.placementOf(g, places[g.ID], announced)
		now[g.ID] = r.Placed
		if places[g.ID] == nil {
			now[g.ID] = members
		}
		out.Groups = append(out.Groups, r)
	}
	targets := planPlaces(now, members, racks, out.Factor)
	for i := range out.Groups {
		r := &out.Groups[i]
		r.Target = targets[r.Group]
		p := places[r.Group]
		r.Again = p == nil || p.Factor != out.Factor || !slices.Equal(p.Nodes, r.Target)
	}
	return out
}

func (c *Controller) placementOf(g *raftnode.Group, p *fsm.Placement, announced map[int32]*announce.Announcement) GroupPlacement {
	r := GroupPlacement{Group: g.ID}
	_, report := announce.AnnouncedLeader(g.ID, announced)
	if report != nil {
		for _, id := range slices.Sorted(maps.Keys(report.Servers)) {
			if report.Servers[id] {
				r.Votes = append(r.Votes, id)
			} else {
				r.Learns = append(r.Learns, id)
			}
		}
	}
	if p != nil {
		r.Placed = p.Nodes
		r.Since = p.ChangeIndex
		r.Moving = report == nil || report.ReconciledIndex < p.ChangeIndex || len(r.Learns) > 0 || !slices.Equal(r.Votes, p.Nodes)
	}
	return r
}

// planPlaces places each group on factor members. In this order, it spreads the copies of a
// group over as many racks as possible, gives every member the same number of groups, and moves
// as few copies as possible. A member without a rack counts as a rack of its own.
func planPlaces(now map[uint32][]int32, members []int32, racks map[int32]string, factor int) map[uint32][]int32 {
	p := plan{members: members, racks: racks, load: make(map[int32]int), out: make(map[uint32][]int32)}
	groups := slices.Sorted(maps.Keys(now))
	for _, g := range groups {
		for range min(factor, len(members)) {
			p.addReplica(g, now[g])
		}
	}
	for p.evenOut(groups) {
	}
	for _, ids := range p.out {
		slices.Sort(ids)
	}
	return p.out
}

// plan is the state of planPlaces.
type plan struct {
	members []int32
	racks   map[int32]string
	load    map[int32]int // groups by node
	out     map[uint32][]int32
}

// inRackOf counts the nodes among ids, without except, that are in the same rack as id.
func (p *plan) inRackOf(id int32, ids []int32, except int32) (n int) {
	for _, other := range ids {
		if other != except && p.racks[id] != "" && p.racks[other] == p.racks[id] {
			n++
		}
	}
	return n
}

// addReplica adds one node to a group. It prefers the rack with the fewest replicas of the group, then a node that already
// hosts the group, then the node with the fewest groups.
func (p *plan) addReplica(g uint32, now []int32) {
	rest := slices.DeleteFunc(slices.Clone(p.members), func(id int32) bool { return slices.Contains(p.out[g], id) })
	moves := func(id int32) int {
		if slices.Contains(now, id) {
			return 0
		}
		return 1
	}
	best := slices.MinFunc(rest, func(a, b int32) int {
		return cmp.Or(cmp.Compare(p.inRackOf(a, p.out[g], 0), p.inRackOf(b, p.out[g], 0)),
			cmp.Compare(moves(a), moves(b)), cmp.Compare(p.load[a], p.load[b]), cmp.Compare(a, b))
	})
	p.out[g] = append(p.out[g], best)
	p.load[best]++
}

// evenOut moves one copy to a node with at least two groups fewer, unless that puts more copies
// of the group into one rack. It returns false if there is nothing to move.
func (p *plan) evenOut(groups []uint32) bool {
	byLoad := slices.SortedFunc(slices.Values(p.members), func(a, b int32) int { return cmp.Or(cmp.Compare(p.load[a], p.load[b]), cmp.Compare(a, b)) })
	for _, most := range slices.Backward(byLoad) {
		for _, least := range byLoad {
			if p.load[most]-p.load[least] < 2 {
				break
			}
			for _, g := range groups {
				i := slices.Index(p.out[g], most)
				if i < 0 || slices.Contains(p.out[g], least) || p.inRackOf(least, p.out[g], most) > p.inRackOf(most, p.out[g], most) {
					continue
				}
				p.out[g][i] = least
				p.load[most]--
				p.load[least]++
				return true
			}
		}
	}
	return false
}

// PlaceGroup places a group on a set of nodes. since is the index of the placement that the caller saw, 0 if there was none. It
// returns when the placement is committed; the group moves afterwards. The request is refused unless all of the nodes are
// healthy. It is safe for concurrent use, on any node.
func (c *Controller) PlaceGroup(ctx context.Context, group uint32, nodes []int32, since uint64) error {
	if c.node.Group(group) == nil {
		return fmt.Errorf("there is no Raft group %d", group)
	}
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return fmt.Errorf("this needs a majority of the nodes: %w", err)
	}
	if err := RefusePlacement(c.node.Witness()); err != nil {
		return err
	}
	if bad := unhealthy(nodes, c.view.Announcements()); len(bad) > 0 {
		return fmt.Errorf("Raft group %d cannot move to these nodes: %w; fix that first", group, errors.Join(bad...))
	}
	return c.proposeRequest(ctx, fsm.KindPlaceGroup, fsm.PlaceGroup{Group: group, Nodes: nodes, Factor: c.cfg.ReplicationFactor, SeenIndex: since})
}
