package coordinator

import (
	"maps"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
)

// The coordinator's memory grows with the partitions and tasks that it assigns, and a small request can ask for many. So a group
// counts them before they are assigned: as soon as a subscription or a topic calls for them. Classic groups do not count, because
// their members send the assignments.

// setWanted notes how many partitions a group's targets will have, and updates the sum of all groups. Partitions that are no
// longer wanted count until the members have revoked them.
func (c *Coordinator) setWanted(e *modernGroup, partitions int) {
	now := max(partitions, e.held)
	c.assigned.Add(int64(now - e.counted))
	e.wanted, e.counted = partitions, now
}

// growth returns how many more partitions a group would count. If members hold more than their targets have, a changed
// subscription may add all of its own to those.
func (g *modernGroup) growth(wanted int, changed bool) int {
	if changed && g.held > g.wanted {
		return wanted
	}
	return wanted - g.counted
}

// shrinkOwners frees the memory of revoked partitions. A Go map keeps its size, and a group stays as long as its offsets.
func (g *modernGroup) shrinkOwners() {
	if g.mostOwners = max(g.mostOwners, len(g.owners)); 4*len(g.owners) < g.mostOwners {
		g.owners, g.mostOwners = maps.Collect(maps.All(g.owners)), len(g.owners)
	}
}

// stopCounting removes a group from the sum; e may be nil.
func (c *Coordinator) stopCounting(e *modernGroup) {
	if e != nil {
		e.held = 0
		c.setWanted(e, 0)
	}
}

// noRoomFor returns an error if a group cannot have more partitions. A new group gets only half of the limit, so that the topics
// of running groups can still grow.
func (c *Coordinator) noRoomFor(group string, more int, running bool) *refusal {
	limit, has := c.settings().MaxAssigned, int(c.assigned.Load())
	if !running {
		limit /= 2
	}
	if more <= 0 || has+more <= limit {
		return nil
	}
	c.turnedAway.noteAssignment(limit - more)
	if time.Since(c.refusalLogged) >= time.Minute {
		c.refusalLogged = time.Now()
		c.logger.Warn("refused to assign more partitions", "consumer-group", hclog.Quote(group), "needs", more, "assigned", has, "limit", limit,
			"next", "stop other groups, or raise limits.memory_budget on all nodes")
	}
	return refused(kerr.GroupMaxSizeReached, "The group needs %d more partitions or tasks, but all groups together have %d of at most %d: "+
		"stop other groups, or raise limits.memory_budget on all nodes.", more, has, limit)
}
