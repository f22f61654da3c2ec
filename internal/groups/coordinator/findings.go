package coordinator

import (
	"fmt"
	"sync/atomic"
	"time"

	"lockstep/fsm/consumers"
	"lockstep/internal/sys/finding"
)

// refusalShownFor is how long status reports that a group found no room. Most clients do not retry, so an operator needs the
// time to look.
const refusalShownFor = 5 * time.Minute

// turnedAway remembers the last refusals at the limits that all groups share. The sums do not show them, because a refused group
// adds nothing.
type turnedAway struct {
	assignment, shareGroup atomic.Pointer[pastRefusal]
}

type pastRefusal struct {
	at     time.Time
	fitsAt int // the sum of all assignments at which the group would have found room
}

func (t *turnedAway) noteAssignment(fitsAt int) { t.assignment.Store(&pastRefusal{time.Now(), fitsAt}) }
func (t *turnedAway) noteShareGroup()           { t.shareGroup.Store(&pastRefusal{at: time.Now()}) }

func (r *pastRefusal) recent() bool { return r != nil && time.Since(r.at) < refusalShownFor }

// Findings reports each limit that refuses groups, and warns from half of the limit on the assignments of new groups. It does not
// block.
func (c *Coordinator) Findings() (all []finding.Finding) {
	has, limit := int(c.assigned.Load()), c.settings().MaxAssigned
	text := fmt.Sprintf("the members of all groups have %d partitions and tasks; beyond %d new groups are refused, and beyond %d running ones that grow",
		has, limit/2, limit)
	const next = "raise limits.memory_budget on all nodes"

	switch last := c.turnedAway.assignment.Load(); {
	case last.recent() && has > last.fitsAt:
		all = append(all, finding.New(finding.LimitReached, "a group was refused, and the log names it: %s", text).WithNext(next))
	case has >= limit/2:
		all = append(all, finding.New(finding.LimitReached, "%s", text).WithNext(next))
	case has >= limit/4:
		all = append(all, finding.New(finding.LimitNear, "%s", text).WithNext(next))
	}

	if c.turnedAway.shareGroup.Load().recent() {
		all = append(all, finding.New(finding.LimitReached, "a share group was refused, because share groups would read more than %d partitions together",
			consumers.MaxSharePartitions).WithNext("ask the owners which share groups are unused, and delete those"))
	}
	return all
}
