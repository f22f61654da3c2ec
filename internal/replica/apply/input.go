package apply

import (
	"cmp"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/catchup"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// laneInput is how the feeder passes committed changes to a lane. Only the feeder uses it, with the feeder's mu held.
type laneInput struct{ *lane }

// push queues a batch from the feeder. If the lane has no room, it stops following the feeder instead. It does so only between
// Raft entries, so a lane gets either all or none of an entry's batches.
func (l laneInput) push(it backlog.Item, entryBytes int) {
	certain := l.f.promises.allowed.Load() && it.IsCertain()
	l.mu.Lock()
	defer l.mu.Unlock()
	if it.Kind == partlog.Transactional {
		l.history.transactions = true
	}
	l.history.work.Committed += workOf(&it.Item)
	if l.cursor.source != fromFeeder || l.inactive() || l.history.truncations.Removed(&it) {
		return
	}
	if it.Index != l.cursor.entry && !l.hasRoomFor(&it) {
		l.fallBehind(&it)
		return
	}

	l.cursor.entry = it.Index
	it.HoldIn(entryBytes, l.serves() && l.queue.MayShare(entryBytes, l.a.cfg.GroupBytes))
	if f := l.following(); f != nil {
		f.add(&it, certain)
	}
	l.enqueue(it)
	if served := l.takeServed(); len(served) > 0 {
		l.f.afterUnlock.callbacks = append(l.f.afterUnlock.callbacks, func() { served.notify(nil) })
	}
}

// hasRoomFor applies the memory limits that the package comment describes. A serving lane can use its even share of the group's
// limit, however much the other lanes hold. l.mu is held.
func (l laneInput) hasRoomFor(it *backlog.Item) bool {
	queued := l.queue.Load.Bytes
	all := l.f.load.Memory()
	limit := l.a.cfg.GroupBytes
	switch {
	case queued > l.a.cfg.LaneBytes:
		return false
	case all <= limit:
		return true
	case queued > crowdedLaneBytes:
		return false
	}
	return l.serves() && (all <= 2*limit || queued+it.Size() <= limit/int64(len(l.f.lanes)))
}

// fallBehind detaches the lane from the feeder. A catch-up will read the Raft log from next on. l.mu is held.
func (l laneInput) fallBehind(next *backlog.Item) {
	l.cursor.catchUpFrom(catchup.Before(next))
	l.progress.oldest = cmp.Or(l.progress.oldest, next.Index)
	l.hurry(&l.laneState)
	watch.Signal(l.requests.wake)
}

// truncate applies the truncation c. It returns the waiters whose batch is gone, and the error for them.
func (l laneInput) truncate(c backlog.Truncation) (gone waiters, why *TruncationError) {
	offset := c.Offset
	l.mu.Lock()
	defer l.mu.Unlock()
	why = &TruncationError{Offset: offset}
	l.history.truncations, _ = l.history.truncations.With(c)
	l.refusal.votes.Drop(func(p *backlog.TruncationVote) bool { return p.Index < c.Index })
	l.progress.truncate(offset)
	l.forgetAhead()
	if l.inactive() {
		return nil, why
	}
	if l.progress.acked > offset && l.requests.quarantine == "" {
		l.requests.quarantine = repair.CauseDivergent.Reasonf("the broker holds the batch at offset %d, which was truncated from the log because every broker refused it", offset)
		l.a.bump()
	}
	l.queue.Drop(offset)
	if l.progress.target > offset { // the copy's target was truncated, so no peer has it
		l.requests.restart = true
	}
	l.requests.truncate(offset)
	if l.refusal.current != nil && l.refusal.current.Offset >= offset {
		if l.refusal.current.Offset == offset {
			why.Code = l.refusal.current.Code
			why.Message = l.refusal.current.Message
		}
		l.refusal.current = nil
		l.requests.restart = true // the lane dropped what followed the refused batch
	}
	l.requests.interrupt(errReconnect)
	return l.requests.waiters.take(func(w *waiter) bool { return w.truncatedBy(c) }), why
}

// raiseLogStart notes a committed log start.
func (l laneInput) raiseLogStart(offset int64) {
	raised, wasInDoubt := l.start.raise(offset)
	if !raised {
		return
	}
	if wasInDoubt {
		l.a.bump()
	}
	if s := l.view(); s.progress.acked < offset {
		l.hurry(s)
	}
	watch.Signal(l.requests.wake)
}

// installState notes the partition's state in a leader's snapshot that replaced entries. If the
// partition was truncated after the refused batch, that batch is gone.
func (l laneInput) installState(now *fsm.Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.transactions = l.history.transactions || now.HadTransactions()
	l.progress.truncate(now.NextOffset) // anything above it was truncated
	l.refusal.votes.Drop(func(p *backlog.TruncationVote) bool { return now.TruncatedAfter(p.Index) })
	if l.refusal.current != nil && now.TruncatedAfter(l.refusal.current.Index) {
		l.refusal.current = nil
	}
}

// skip records that a snapshot replaced the Raft entries up to index. It returns the waiters whose batch those entries may have
// truncated, in which case other records may have its offsets.
func (l laneInput) skip(index uint64) waiters {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.skipped = max(l.history.skipped, index)
	l.forgetAhead()
	return l.requests.waiters.take(func(w *waiter) bool { return w.skippedBy(index) })
}
