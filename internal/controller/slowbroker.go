package controller

import (
	"fmt"
	"slices"
	"time"

	"lockstep/internal/monitor"
	"lockstep/internal/raftnode"
)

const (
	// fasterBy is how many times less lag a node must have to take over from a slow one. So a group
	// stays where it is while all brokers are about as slow.
	fasterBy = 4
	// unbearableLag is the leader's lag from which a node takes over although it is resting, or
	// has been late itself.
	unbearableLag = 10 * time.Second
)

// fasterFollower returns the node that should take over from this one, whose broker is slow; 0 if
// there is none. Producers wait for the leader's broker, and for no other.
func (c *balancer) fasterFollower(g *raftnode.Group, announced map[int32]*monitor.Announcement, healthySince map[int32]time.Time) (int32, string) {
	own := announced[c.cfg.Self]
	if own == nil {
		return 0, ""
	}
	mine := &own.Groups[g.ID]
	if !mine.Pace.Slow || mine.LagSeconds < monitor.Late.Seconds() {
		return 0, ""
	}
	lag := time.Duration(mine.LagSeconds * float64(time.Second))
	best, least := int32(0), lag/fasterBy
	for _, id := range c.onlyPlaced(g.ID, monitor.Without(monitor.Remaining(c.node, g.Voters()), c.cfg.Self)) {
		since, ok := healthySince[id]
		if !ok || time.Since(since) < monitor.HealthyFor || !monitor.Healthy(announced[id]) {
			continue
		}
		rep := &announced[id].Groups[g.ID]
		if rep.KeepsUpWith(mine) && rep.Unsound <= mine.Unsound && rep.RecentLag() < least && (!rep.Pace.Resting && steady(announced[id]) || lag >= unbearableLag) {
			best, least = id, rep.RecentLag()
		}
	}
	return best, fmt.Sprintf("the broker of node %d is slow: it lags by %.1f s", c.cfg.Self, mine.LagSeconds)
}

// steady says whether a node's broker has kept up in all groups for a while. In an overloaded cluster
// the brokers take turns in being late, and a hand-over would gain nothing.
func steady(a *monitor.Announcement) bool {
	return !slices.ContainsFunc(a.Groups, func(rep monitor.GroupReport) bool { return rep.Pace.Unsteady })
}

// current says whether a node's broker is so close behind that no client would notice if the node
// took the group over. Few entries may be a long time.
func current(g *raftnode.Group, a, own *monitor.Announcement) bool {
	if own == nil || !monitor.CaughtUp(g, a) {
		return false
	}
	rep := &a.Groups[g.ID]
	return rep.KeepsUpWith(&own.Groups[g.ID]) && rep.Unsound == 0 && !rep.Pace.Slow && !rep.Pace.Resting && rep.RecentLag() < monitor.Late
}
