package raftnode

import (
	"time"

	"lockstep/fsm"
	"lockstep/internal/testkit/mutant"
)

// advanceClock returns the next step of the replicated clock, at most fsm.MaxElapsedMs. It counts only
// time of this leadership: other leaders may have counted what came before.
func (b *batcher) advanceClock(now time.Time) time.Duration {
	const longest = fsm.MaxElapsedMs * time.Millisecond
	l := b.leadership()
	if l != nil && l.Since.After(b.clockAt) && (b.clockAt.IsZero() || !mutant.On(mutant.CountTimeTwice)) {
		b.clockAt = l.Since
	}
	passed := now.Sub(b.clockAt)
	switch {
	case l == nil:
		b.clockAt = now
		return 0
	case passed > longest:
		b.clockAt = now
		return longest
	}
	step := passed.Truncate(time.Millisecond)
	b.clockAt = b.clockAt.Add(step) // the next entry includes the remainder
	return step
}

// presentLeadership is Leading, unless that is of an earlier term: Raft tells of a change a moment later.
func (g *Group) presentLeadership() *Leadership {
	if l := g.Leading.Get(); l != nil && l.Term == g.Raft().CurrentTerm() {
		return l
	}
	return nil
}
