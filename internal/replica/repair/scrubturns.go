package repair

import (
	"context"
	"slices"
	"time"
)

// The logs whose pass is due take turns of one read each, so that a small log never waits for a large one. Every other turn goes
// to the log whose last pass is the oldest. Otherwise many small logs that keep becoming due would starve a large one.

// turn is a log that has something to read.
type turn struct {
	log    *scrubbedLog
	last   time.Time // its previous turn
	passed time.Time // the end of its last pass; zero if a finding must be confirmed
	over   bool      // nothing more can be read in this round
}

// takeTurns reads until a deadline, or until no pass is due. Any remaining time is used to check new batches.
func (s *Scrubber) takeTurns(ctx context.Context, all []*scrubbedLog, until time.Time) {
	queue, grown := s.due(ctx, all)
	oldest := slices.SortedStableFunc(slices.Values(queue), func(a, b *turn) int { return a.passed.Compare(b.passed) })
	hasTime := func() bool { return ctx.Err() == nil && time.Now().Before(until) }

	for len(queue) > 0 && hasTime() {
		next := queue[0]
		queue = queue[1:]
		if next.over {
			continue
		}
		next.over = !s.scrubPart(ctx, next.log, scrubBytes)
		queue = append(queue, next)

		for len(oldest) > 0 && oldest[0].over {
			oldest = oldest[1:]
		}
		if len(oldest) > 0 {
			oldest[0].over = !s.scrubPart(ctx, oldest[0].log, scrubBytes)
		}
	}

	for ; len(grown) > 0 && hasTime(); grown = grown[1:] {
		s.scrubPart(ctx, grown[0].log, scrubBytes)
	}
}

// due returns the logs whose pass is due or unfinished, and the logs that only have new batches. In both lists, the log that has
// waited longest comes first.
func (s *Scrubber) due(ctx context.Context, all []*scrubbedLog) (passes, grown []*turn) {
	for _, sl := range all {
		if _, _, serves := sl.p.View(); !serves || !sl.lock(ctx) {
			continue
		}

		t := &turn{log: sl, last: sl.readyAt}
		switch {
		case time.Now().Before(sl.readyAt):
		case sl.suspicion != nil:
			passes = append(passes, t)
		case !sl.complete || time.Since(sl.begun) >= s.cfg.Interval:
			t.passed = s.bookmarkOf(sl).Passed
			passes = append(passes, t)
		case sl.grown:
			grown = append(grown, t)
		}
		sl.unlock()
	}

	byLastTurn := func(a, b *turn) int { return a.last.Compare(b.last) }
	slices.SortStableFunc(passes, byLastTurn)
	slices.SortStableFunc(grown, byLastTurn)
	return passes, grown
}

// scrubPart makes one step at the scrub's rate, and reports whether more can be read at once.
func (s *Scrubber) scrubPart(ctx context.Context, sl *scrubbedLog, budget int64) bool {
	if !sl.lock(ctx) {
		return false
	}

	if budget > 0 {
		sl.readyAt = time.Now()
		if sl.complete && sl.suspicion == nil && time.Since(sl.begun) >= s.cfg.Interval {
			sl.pass = pass{view: sl.view}
		}
	}

	more, err := s.step(ctx, sl, budget)
	if err != nil {
		sl.readyAt = time.Now().Add(time.Second)
		s.log.Trace("cannot continue with a partition now", "topic", sl.p.Topic(), "partition", sl.p.TP().Partition, "reason", err)
	}
	read := sl.takeUncharged()
	sl.unlock()

	if read > 0 && s.limiter.take(ctx, read) != nil {
		return false
	}
	return more && err == nil
}
