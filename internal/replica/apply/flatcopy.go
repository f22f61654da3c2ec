package apply

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// When a log with transactions is copied from a peer, the copy begins with a flat part. In the flat part, committed records are
// stored as non-transactional batches under a reserved producer id, called the copy producer (see
// internal/replica/repair/flat.go). The broker sees no transaction in the flat part, so its last stable offset may be higher than
// the committed one.
//
// notes.flat stores the offset at which the flat part ends. Every batch that the broker was sent below this offset is the copy
// producer's, and no batch above it is.

// noteFlatEnd updates notes.flat before an item is sent.
func (p *pipe) noteFlatEnd(it *backlog.Item) error {
	l := p.l
	flatEnd := l.copying.flatEnd.Load()
	if !it.ByCopyProducer() && it.Base >= flatEnd {
		return nil // clients' batches take no lock
	}

	l.mu.Lock()
	end := it.FlatEndAfter(flatEnd, l.copying.target)
	l.mu.Unlock()
	return l.setFlatEnd(end)
}

func (r repairLane) SetFlatEnd(end int64) error { return r.l.setFlatEnd(end) }

// setFlatEnd stores where the flat part ends. Only the goroutine that writes the replica calls it.
func (l *lane) setFlatEnd(end int64) error {
	if end == (repairLane{l}).FlatEnd() {
		return nil
	}
	if err := l.a.notes.flat.PutTogether(l.tp, uint64(end)); err != nil {
		return fmt.Errorf("store where a flat copy ends (check the disk of data_dir): %w", err)
	}
	l.copying.flatEnd.Store(end)
	return nil
}

// lastOfFlatPart returns a substitute for the broker's last batch, if the copy producer wrote that batch and it has since been
// deleted. The batch can be gone because a lane that reconnects deletes the fillers of an interrupted copy.
func (l *lane) lastOfFlatPart(end int64) kafkawire.Batch {
	if end == 0 || end > (repairLane{l}).FlatEnd() {
		return nil
	}
	it, _ := partlog.Position{Offset: end - 1, Flat: true}.NewFiller(l.tp.Topic, 1) // one offset always fits
	return it.Batch
}

func (r repairLane) Unhashed() int64 { return r.l.adopted.unhashed }

func (r repairLane) FlatEnd() int64 { return r.l.copying.flatEnd.Load() }

func (r repairLane) HadTransactions() (had bool) {
	r.read(func(p *fsm.Partition) { had = p.HadTransactions() })
	return had || r.Unhashed() > 0
}

func (r repairLane) Stability() (s repair.Stability) {
	r.read(func(p *fsm.Partition) { s = repair.Stability{Stable: p.StableOffset(), End: p.NextOffset} })
	return s
}

// read calls fn with the feeder's state of the partition, if it has one.
func (r repairLane) read(fn func(*fsm.Partition)) {
	f := r.l.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.machine != nil && f.machine.Partitions[r.l.tp] != nil {
		fn(f.machine.Partitions[r.l.tp])
	}
}

// Transactions reports whether a partition's log has had transactions, and where the flat part of the
// local broker's copy ends. Any goroutine may call it after Open.
func (a *Applier) Transactions(tp fsm.TP) (had bool, flatEnd int64) {
	l := a.lane(tp)
	if l == nil {
		return false, 0
	}
	return repairLane{l}.HadTransactions(), repairLane{l}.FlatEnd()
}

// MayHaveFillers reports whether the local broker's copy of a topic may have fillers above its log start.
func (a *Applier) MayHaveFillers(topic uint64) bool { return a.topics.MayHaveFillers(topic) }

// AwaitMarkers returns when the local broker has every marker that was committed before the call, and no transaction is open in
// its partitions. away selects the Raft groups to skip, which this node does not host. Any goroutine may call it after Open.
func (a *Applier) AwaitMarkers(ctx context.Context, away func(group uint32) bool) error {
	type awaited struct {
		repairLane
		since repair.Moment
	}
	var all []awaited
	for _, p := range (scrubHost{a}).Partitions() {
		if r := p.(repairLane); !away(r.l.f.id) {
			all = append(all, awaited{r, r.Now()})
		}
	}
	for {
		all = slices.DeleteFunc(all, func(w awaited) bool {
			if !w.ReadUpTo(w.since) {
				return false
			}
			s := w.Stability() // zero if the topic was deleted
			return s.End == 0 || !w.HadTransactions() || s.Stable == s.End && w.l.ready(s.End)
		})
		if len(all) == 0 {
			return nil
		}
		if !watch.Pause(ctx, 50*time.Millisecond) {
			return fmt.Errorf("the broker may be missing transaction markers of %s/%d and of %d other partitions; lockstep status says why: %w",
				all[0].Topic(), all[0].TP().Partition, len(all)-1, context.Cause(ctx))
		}
	}
}
