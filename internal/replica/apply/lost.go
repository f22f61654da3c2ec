package apply

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// A node that was declared lost may return with records whose loss an operator accepted (lockstep accept-loss). The other
// replicas have an offset gap there, so this replica is quarantined. It may be the only copy of those records: see rebuild.Rebuilder.GivenUp.

// lostRanges are the offset ranges that the catalog records as lost.
type lostRanges struct {
	setting sync.Mutex // serializes ReadLost, so that an older read never replaces a newer one
	all     atomic.Pointer[fsm.LostRanges]
}

func (r *lostRanges) get() fsm.LostRanges {
	if all := r.all.Load(); all != nil {
		return *all
	}
	return nil
}

// ReadLost replaces the lost ranges with the result of read. Any goroutine may call it, also before Open.
func (a *Applier) ReadLost(read func() fsm.LostRanges) {
	a.lost.setting.Lock()
	defer a.lost.setting.Unlock()
	all := read()
	if slices.Equal(all, a.lost.get()) {
		return
	}
	a.lost.all.Store(&all)
	for _, lost := range all {
		if l := a.lane(lost.TP); l != nil {
			watch.Signal(l.requests.wake)
		}
	}
	a.flusher.nudge() // a quarantined lane may have kept these offsets
}

// Gaps says where the local broker's log of a partition may have offset gaps.
func (r Replicas) Gaps(tp fsm.TP) repair.Gaps {
	a := r.a
	h := repair.Gaps{Some: a.topics.Compacted(tp.Topic), Lost: a.lost.get().Of(tp)}
	h.Anywhere = h.Some && !a.topics.OnlyLost(tp.Topic)
	if h.Anywhere {
		h.Growing, _ = a.topics.CompactsNow(tp.Topic)
	}
	return h
}

func (r repairLane) Gaps() repair.Gaps {
	h := r.l.a.Replicas().Gaps(r.l.tp)
	h.AdoptedEnd = r.l.adopted.end
	h.SourceGapsEnd = r.l.adopted.gapsEnd
	return h
}

// lostCheck is how far a connection has looked for records in lost ranges.
type lostCheck struct {
	of     *fsm.LostRanges // the applier's ranges when the check began
	ranges fsm.LostRanges  // the ranges of this partition
	below  int64
}

// checkLost quarantines the partition if the broker has a record in a lost range. This node's own Raft log may bring
// such records later, so the check continues as the broker acknowledges batches.
func (conn *connection) checkLost(ctx context.Context) error {
	l := conn.p.l
	c := &conn.lost
	if all := l.a.lost.all.Load(); all != c.of {
		*c = lostCheck{of: all, ranges: all.Of(l.tp)}
	}
	if len(c.ranges) == 0 {
		return nil
	}

	acked := l.acked()
	for _, lost := range c.ranges {
		offset, found, err := l.firstRecord(ctx, max(lost.From, c.below), min(lost.To, acked))
		if err != nil {
			return err
		}
		if found {
			return repair.CauseGivenUp.Errorf("offset %d: the broker has records whose loss was accepted (offsets %d-%d), "+
				"and the other brokers do not have them", offset, lost.From, lost.To-1)
		}
	}
	c.below = acked
	return nil
}

// firstRecord returns the offset of the first record in [from, to) that clients could see.
func (l *lane) firstRecord(ctx context.Context, from, to int64) (offset int64, found bool, err error) {
	if from >= to {
		return 0, false, nil
	}
	return l.a.fetcher.FirstRecord(ctx, repairLane{l}, max(from, l.start.get().want), to)
}

func (r repairLane) MayRewriteLost() (bool, error) {
	l := r.l
	for _, lost := range l.a.lost.get().Of(l.tp) {
		checkpoint, err := l.f.checkpoint()
		if err != nil {
			return false, err
		}
		if p := checkpoint.Partitions[l.tp]; p == nil || p.NextOffset < lost.To || l.f.spool.BytesAbove(l.tp, lost.From) > 0 {
			return true, nil
		}
	}
	return false, nil
}
