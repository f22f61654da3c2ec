package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// A node that was declared lost may return with records whose loss an operator accepted (lockstep accept-loss). The other
// replicas have an offset gap there, so this replica is quarantined. It may be the only copy of those records: see GivenUp.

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

// Gaps says where the local broker's log of a partition may have offset gaps. Any goroutine may call it after Open.
func (a *Applier) Gaps(tp fsm.TP) repair.Gaps {
	h := repair.Gaps{Some: a.topics.Compacted(tp.Topic), Lost: a.lost.get().Of(tp)}
	if h.Anywhere = h.Some && !a.topics.OnlyLost(tp.Topic); h.Anywhere {
		h.Growing, _ = a.topics.CompactsNow(tp.Topic)
	}
	return h
}

func (r repairLane) Gaps() repair.Gaps {
	h := r.l.a.Gaps(r.l.tp)
	h.AdoptedEnd, h.SourceGapsEnd = r.l.adopted.end, r.l.adopted.gapsEnd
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
	l, c := conn.p.l, &conn.lost
	if all := l.a.lost.all.Load(); all != c.of {
		*c = lostCheck{of: all, ranges: all.Of(l.tp)}
	}
	acked := l.progress.acked // only this goroutine changes it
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
	if from >= to || l.a.fetcher == nil {
		return 0, false, nil
	}
	l.mu.Lock()
	from = max(from, l.start.want)
	l.mu.Unlock()
	return l.a.fetcher.FirstRecord(ctx, repairLane{l}, from, to)
}

// GivenUp reports whether the local broker has records in any of the ranges, regardless of the quarantine reason. Any goroutine
// may call it after Open.
func (a *Applier) GivenUp(ctx context.Context, ranges fsm.LostRanges) (bool, error) {
	for _, lost := range ranges {
		l := a.lane(lost.TP)
		if l == nil {
			continue
		}
		if _, found, err := l.firstRecord(ctx, lost.From, lost.To); found || err != nil && !errors.Is(err, broker.ErrNoTopic) {
			return found, err
		}
	}
	return false, nil
}

// checkpointsPassLost returns an error as long as this node's Raft log or spool still has records whose loss was accepted. A
// rebuild must wait, or it would write those records into the new replica.
func (a *Applier) checkpointsPassLost(topic uint64) error {
	for _, lost := range a.lost.get().OfTopic(topic) {
		l := a.lane(lost.TP)
		if l == nil || !l.isQuarantined() { // only a quarantined partition lets the checkpoint pass its lost offsets
			continue
		}
		checkpoint, err := l.f.checkpoint()
		if err != nil {
			return err
		}
		if p := checkpoint.Partitions[lost.TP]; p == nil || p.NextOffset < lost.To || l.f.spool.BytesAbove(lost.TP, lost.From) > 0 {
			return fmt.Errorf("this node's next checkpoint must first pass the lost offsets of partition %d", lost.TP.Partition)
		}
	}
	return nil
}
