package proposer

import (
	"time"

	"lockstep/fsm"
)

// advanceClock returns how far the next entry advances the group's replicated clock, at most fsm.MaxElapsedMs. It counts only
// time since this node became leader, because earlier leaders may have counted the time before.
func (pr *Proposer) advanceClock(now time.Time) time.Duration {
	const longest = fsm.MaxElapsedMs * time.Millisecond
	since, leads := pr.cfg.LeadingSince()
	if leads && since.After(pr.clockAt) {
		pr.clockAt = since
	}
	passed := now.Sub(pr.clockAt)
	switch {
	case !leads:
		pr.clockAt = now
		return 0
	case passed > longest:
		pr.clockAt = now
		return longest
	}
	elapsed := passed.Truncate(time.Millisecond)
	pr.clockAt = pr.clockAt.Add(elapsed) // the next entry includes the remainder
	return elapsed
}
