package controller

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/monitor"
	"lockstep/internal/raftnode"
)

// A leader hands over when its broker is down or slow, when its node stops, and when the group's
// preferred leader is healthy and current again. The preferred leader of group g is the g-th node
// with a broker, so that leaders are spread.

const (
	balanceEvery = 250 * time.Millisecond
	// handOverPause is the pause between two transfers of a group. Without it the group would
	// be handed around while no node is healthy.
	handOverPause = 2 * time.Second
	// handOverTimeout bounds one transfer of leadership.
	handOverTimeout = 3 * time.Second
)

// balancer hands groups over that another node should lead.
type balancer struct {
	links
	contacts contacts
}

func (c *balancer) balanceLoop(ctx context.Context) {
	t := time.NewTicker(balanceEvery)
	defer t.Stop()
	healthySince := make(map[int32]time.Time)
	moved := make(map[uint32]time.Time)
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		c.noteHealthy(healthySince)
		c.contacts.note(c.cfg.Self, c.view.Known(), time.Now())
		for _, g := range c.node.Groups() {
			l := g.Leading.Get()
			if l == nil || time.Since(moved[g.ID]) < handOverPause {
				continue
			}
			to, why := c.transferTarget(g, l, healthySince)
			if to == 0 {
				continue
			}
			moved[g.ID] = time.Now()
			if err := c.handOver(ctx, g, to, why); err != nil {
				c.log.Warn("leadership was not handed over", "group", g.ID, "to", to, "why", why, "error", err)
			}
		}
	}
}

func (c *balancer) handOver(ctx context.Context, g *raftnode.Group, to int32, why string) error {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	return g.Transfer(ctx, to, why)
}

// noteHealthy keeps the time since which each node has been healthy.
func (c *balancer) noteHealthy(since map[int32]time.Time) {
	announced := c.view.Announcements()
	for _, id := range c.node.Peers() {
		if !monitor.Healthy(announced[id]) {
			delete(since, id)
		} else if _, ok := since[id]; !ok {
			since[id] = time.Now()
		}
	}
}

// transferTarget returns the node that should lead the group instead of this one, and why; 0 if
// there is none.
func (c *balancer) transferTarget(g *raftnode.Group, l *raftnode.Leadership, healthySince map[int32]time.Time) (int32, string) {
	announced := c.view.Announcements()
	if c.leaving() {
		return c.bestFollower(g, announced), "node " + itoa(c.cfg.Self) + " leaves the cluster"
	}
	own := c.cfg.Broker()
	if !own.Up && time.Since(own.Since) > c.cfg.UnreachableAfter {
		return c.bestFollower(g, announced), "the broker of node " + itoa(c.cfg.Self) + " is unreachable"
	}
	if to, why := c.fasterFollower(g, announced, healthySince); to != 0 {
		return to, why
	}
	if mine := announced[c.cfg.Self]; mine != nil && own.Up && mine.Groups[g.ID].Unsound > 0 {
		return c.sounderFollower(g, &mine.Groups[g.ID], announced, healthySince)
	}
	if place := monitor.Placements(c.node)[g.ID]; !place.Includes(c.cfg.Self) {
		to := c.bestFollower(g, announced)
		if to != 0 && place.Includes(to) && monitor.CaughtUp(g, announced[to]) {
			return to, "node " + itoa(c.cfg.Self) + " is leaving the Raft group"
		}
		return 0, ""
	}
	if to := c.betterConnected(g); to != 0 {
		return to, "node " + itoa(to) + " reaches more nodes than node " + itoa(c.cfg.Self)
	}
	preferred := c.preferredLeader(g)
	delay := c.cfg.RebalanceDelay
	g.Read(func(s *fsm.Group) {
		if len(s.Partitions) == 0 {
			delay = 0 // no partitions, so no client is disturbed
		}
	})
	if preferred == c.cfg.Self || time.Since(l.Since) < delay || c.contacts.worse(preferred, c.cfg.Self, delay) {
		return 0, ""
	}
	since, ok := healthySince[preferred]
	if !ok || time.Since(since) < delay || !current(g, announced[preferred], announced[c.cfg.Self]) {
		return 0, ""
	}
	return preferred, "node " + itoa(preferred) + " is the preferred leader and is healthy"
}

// leaving says whether this node is leaving the cluster.
func (c *balancer) leaving() bool {
	_, nodes := monitor.CatalogNodes(c.node)
	n := nodes[c.cfg.Self]
	return n != nil && n.State == fsm.NodeLeaving
}

// preferredLeader returns the node that leads the group when all nodes are healthy, 0 if none
// can.
func (c *balancer) preferredLeader(g *raftnode.Group) int32 {
	ids := c.onlyPlaced(g.ID, monitor.Remaining(c.node, c.node.WithBroker(g.Voters())))
	if len(ids) == 0 {
		return 0
	}
	return ids[int(g.ID)%len(ids)]
}

// sounderFollower returns a node with sound copies of more of the group's partitions than this
// one, 0 if there is none. Leadership only goes to a node with strictly fewer unsound copies,
// and back to the preferred leader only when that has none. So a group is not handed around
// among nodes that each lack another partition.
func (c *balancer) sounderFollower(g *raftnode.Group, mine *monitor.GroupReport, announced map[int32]*monitor.Announcement, healthySince map[int32]time.Time) (int32, string) {
	to := c.bestFollower(g, announced)
	if to == 0 || !monitor.CaughtUp(g, announced[to]) || announced[to].Groups[g.ID].Unsound >= mine.Unsound {
		return 0, ""
	}
	if since, ok := healthySince[to]; !ok || time.Since(since) < monitor.HealthyFor {
		return 0, ""
	}
	why := "node " + itoa(c.cfg.Self) + " has no healthy replica of " + itoa(int32(mine.Unsound)) + " partitions of it"
	if len(mine.Quarantined) > 0 {
		why = "node " + itoa(c.cfg.Self) + " quarantines " + mine.Quarantined[0]
	}
	return to, why
}

// bestFollower returns the healthy follower with the fewest unsound copies; among equals, the
// one whose broker has the most entries.
func (c *balancer) bestFollower(g *raftnode.Group, announced map[int32]*monitor.Announcement) int32 {
	var best int32
	var its *monitor.GroupReport
	for _, id := range c.onlyPlaced(g.ID, monitor.Without(monitor.Remaining(c.node, g.Voters()), c.cfg.Self)) {
		a := announced[id]
		if !monitor.Healthy(a) || a.Groups[g.ID].Role != "follower" {
			continue
		}
		rep := &a.Groups[g.ID]
		if its == nil || cmp.Or(cmp.Compare(its.Unsound, rep.Unsound), cmp.Compare(rep.BrokerIndex, its.BrokerIndex)) > 0 {
			best, its = id, rep
		}
	}
	return best
}

// HandOver transfers every group that this node leads to a healthy node, before the node stops.
func (c *balancer) HandOver(ctx context.Context) {
	c.view.AnnounceStop()
	for _, g := range c.node.Groups() {
		if r := g.Raft(); r == nil || r.State() != raft.Leader {
			continue
		}
		announced := c.view.Announcements()
		to := c.bestFollower(g, announced)
		if to == 0 {
			c.log.Warn("no other node is healthy: the Raft group must elect a leader", "group", g.ID)
			continue
		}
		if err := c.handOver(ctx, g, to, "node "+itoa(c.cfg.Self)+" stops"); err != nil {
			c.log.Warn("leadership was not handed over", "group", g.ID, "to", to, "error", err)
		}
	}
	c.view.Announce()
}

// onlyPlaced drops the nodes from ids that are not to hold the group. If that would drop all,
// it returns ids.
func (c *balancer) onlyPlaced(group uint32, ids []int32) []int32 {
	p := monitor.Placements(c.node)[group]
	out := slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return !p.Includes(id) })
	if len(out) == 0 {
		return ids
	}
	return out
}
