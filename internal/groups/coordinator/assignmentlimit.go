package coordinator

import (
	"fmt"
	"maps"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
	"lockstep/internal/sys/finding"
)

// The coordinator's memory grows with the partitions and tasks that it assigns, and a small request can subscribe to many. A modern group
// therefore reserves them against Settings.MaxAssignedPartitions before they are assigned, as soon as a subscription or a topic changes.
// Classic groups reserve nothing, because their members compute and send the assignments.

// setTargetCount records the size of a group's target assignment, and updates the group's reservation. Partitions that have left the
// target assignment stay reserved until the members have revoked them.
func (c *Coordinator) setTargetCount(modern *modernGroup, partitions int) {
	reserved := max(partitions, modern.ownedCount)
	c.totalReserved.Add(int64(reserved - modern.reservedCount))
	modern.targetCount = partitions
	modern.reservedCount = reserved
}

// extraReservation returns by how much a new target assignment would raise the group's reservation. If a subscription has changed while
// members are still revoking partitions, the new assignment may share none with those that they own, so it counts in full.
func (g *modernGroup) extraReservation(targetCount int, changed bool) int {
	if changed && g.ownedCount > g.targetCount {
		return targetCount
	}
	return targetCount - g.reservedCount
}

// shrinkOwners frees the memory of revoked partitions. A Go map never shrinks, and an empty group lives as long as its offsets.
func (g *modernGroup) shrinkOwners() {
	g.maxOwnersLen = max(g.maxOwnersLen, len(g.owners))
	if 4*len(g.owners) < g.maxOwnersLen {
		g.owners = maps.Collect(maps.All(g.owners))
		g.maxOwnersLen = len(g.owners)
	}
}

// releaseReservation releases all partitions that a group has reserved. The group may be nil.
func (c *Coordinator) releaseReservation(modern *modernGroup) {
	if modern != nil {
		modern.ownedCount = 0
		c.setTargetCount(modern, 0)
	}
}

// checkAssignmentLimit returns a refusal if the group cannot reserve the extra partitions. A group that is not running yet is refused at
// half of the limit, so that the topics of running groups can still grow.
func (c *Coordinator) checkAssignmentLimit(group string, extra int, isRunning bool) *refusal {
	limit := c.settings().MaxAssignedPartitions
	reserved := int(c.totalReserved.Load())
	if !isRunning {
		limit /= 2
	}
	if extra <= 0 || reserved+extra <= limit {
		return nil
	}
	c.assignmentRefusal.Store(&pastRefusal{time.Now(), limit - extra})
	if time.Since(c.refusalLoggedAt) >= time.Minute {
		c.refusalLoggedAt = time.Now()
		c.logger.Warn("refused to assign more partitions", "consumer-group", hclog.Quote(group), "needs", extra, "assigned", reserved,
			"limit", limit, "next", "stop other groups, or raise limits.memory_budget on all nodes")
	}
	return refusalf(kerr.GroupMaxSizeReached, "The group needs %d more partitions or tasks, but all groups together already "+
		"have %d of at most %d: stop other groups, or raise limits.memory_budget on all nodes.", extra, reserved, limit)
}

// refusalReportPeriod is how long status reports a refused group. Most clients do not retry, so an operator needs time to notice.
const refusalReportPeriod = 5 * time.Minute

// pastRefusal is the latest refusal at a cluster-wide limit. It is kept because a refused group leaves no trace in the totals.
type pastRefusal struct {
	at          time.Time
	maxReserved int // the highest Coordinator.totalReserved at which the group would have been accepted
}

func (r *pastRefusal) isRecent() bool { return r != nil && time.Since(r.at) < refusalReportPeriod }

// Findings reports the limits that refuse groups, and warns when the limit for new groups is half used. It does not block.
func (c *Coordinator) Findings() (all []finding.Finding) {
	reserved := int(c.totalReserved.Load())
	limit := c.settings().MaxAssignedPartitions
	text := fmt.Sprintf("the members of all groups have %d partitions and tasks; new groups are refused above %d, "+
		"and running groups cannot grow above %d", reserved, limit/2, limit)
	const next = "raise limits.memory_budget on all nodes"

	switch last := c.assignmentRefusal.Load(); {
	case last.isRecent() && reserved > last.maxReserved:
		all = append(all, finding.New(finding.LimitReached, "a group was refused (the log has its name): %s", text).WithNext(next))
	case reserved >= limit/2:
		all = append(all, finding.New(finding.LimitReached, "%s", text).WithNext(next))
	case reserved >= limit/4:
		all = append(all, finding.New(finding.LimitNear, "%s", text).WithNext(next))
	}

	if c.shareGroupRefusal.Load().isRecent() {
		all = append(all, finding.New(finding.LimitReached,
			"a share group was refused, because share groups would read more than %d partitions together", consumers.MaxSharePartitions).
			WithNext("ask the owners which share groups are unused, and delete those"))
	}
	return all
}
