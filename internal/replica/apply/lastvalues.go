package apply

import (
	"context"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
)

func (r repairLane) Standing() *repair.Standing { return r.l.copying.standing }

// OnlyHere returns the offsets of the last records of keys that only the local broker may have. Any goroutine may call it after
// Open.
func (a *Applier) OnlyHere(ctx context.Context, tp fsm.TP) (*repair.Offsets, error) {
	l := a.lane(tp)
	if l == nil || a.fetcher == nil {
		return new(repair.Offsets), nil
	}

	// The peers have confirmed each other without files that were away.
	stored, _ := a.notes.returned.Get(tp)
	stale := repair.CauseOf(l.quarantineReason()) == repair.CauseOutdated && stored.Returns == 0

	return a.fetcher.OnlyHere(ctx, repairLane{l}, stale)
}

// YieldConflicts is repair.Scrubber.YieldConflicts. Any goroutine may call it after Open.
func (a *Applier) YieldConflicts(topic string) (id uint64, yielded bool) {
	copies, _ := a.fetcher.(*repair.Fetcher)
	if a.scrubber == nil || copies == nil {
		return 0, false
	}
	return a.scrubber.YieldConflicts(copies, topic)
}
