package apply

import (
	"context"
	"errors"

	"lockstep/fsm"
	"lockstep/internal/repair"
	"lockstep/internal/watch"
)

// push queues a batch from the feeder. It reports whether the lane now holds more than it may.
func (l *lane) push(it committedBatch, entryBytes int) (over bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.source.following || l.state.inactive() {
		return false
	}
	if l.history.truncations.removed(&it) {
		return false
	}
	it.detach(entryBytes)
	l.enqueue(it)
	return l.queue.load.bytes > l.f.a.cfg.LaneBytes
}

// enqueue gives the pipe a batch. l.mu is held.
func (l *lane) enqueue(it committedBatch) {
	l.queue.push(it)
	l.progress.queue(&it)
	watch.Signal(l.requests.wake)
}

// pushCaughtUp queues a batch of catch-up number gen. It waits for room.
func (l *lane) pushCaughtUp(ctx context.Context, it committedBatch, gen uint64) error {
	for {
		l.mu.Lock()
		switch {
		case l.source.gen != gen:
			l.mu.Unlock()
			watch.Signal(l.queue.room) // the newer catch-up may wait for it
			return errSuperseded
		case l.history.truncations.removed(&it):
			l.mu.Unlock()
			return nil
		case l.refusal.pledges.forbid(&it):
			l.mu.Unlock()
			return errPledged
		case l.queue.hasRoom(l.f.a.cfg.LaneBytes, l.f.a.cfg.GroupBytes):
			l.enqueue(it)
			l.mu.Unlock()
			return nil
		}
		l.mu.Unlock()
		select {
		case <-l.queue.room:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// fallBehind stops the feeder's batches for this lane. A catch-up will read the Raft log from
// the state that machine has now. The feeder calls it between two entries.
func (l *lane) fallBehind(machine *fsm.Group) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.source.following || l.state.inactive() {
		return
	}
	l.source.following = false
	r := &resume{from: machine.OnlyPartition(l.tp)}
	r.pos = r.end(l.tp)
	l.source.resume = r
	watch.Signal(l.requests.wake)
}

// stopInput drops the queue and stops the feeder's batches and the catch-up. The load of the pipe
// stays counted. l.mu is held.
func (l *lane) stopInput() {
	l.queue.drop(0)
	l.source.stop()
}

// truncate applies c, which the feeder read. It returns the waiters whose batch is gone, and
// the error to answer them with.
func (l *lane) truncate(c truncation) (gone waiters, why *CutError) {
	offset := c.Offset
	l.mu.Lock()
	defer l.mu.Unlock()
	why = &CutError{Offset: offset}
	l.history.truncations, _ = l.history.truncations.with(c)
	l.refusal.pledges.drop(func(p *pledge) bool { return p.Index < c.Index })
	l.progress.truncate(offset)
	if l.state.inactive() {
		return nil, why
	}
	if l.progress.acked > offset && l.quarantine.pending == "" {
		l.quarantine.pending = repair.CauseDivergent.Reasonf("the broker holds the batch at offset %d, which was cut out of the log because every broker refused it", offset)
		l.f.a.bump()
	}
	l.queue.drop(offset)
	if l.copying.target > offset { // no broker has the rest of that copy
		l.requests.restart = true
	}
	l.requests.truncate(offset)
	if l.refusal.current != nil && l.refusal.current.Offset >= offset {
		if l.refusal.current.Offset == offset {
			why.Code, why.Message = l.refusal.current.Code, l.refusal.current.Message
		}
		l.refusal.current, l.requests.restart = nil, true // the lane dropped what followed the refused batch
	}
	l.requests.interrupt(errReattach)
	return l.waiters.take(func(w *waiter) bool { return w.truncatedBy(c) }), why
}

// installState notes the partition's state in a leader's snapshot that replaced entries. If the
// partition was truncated after the refused batch, that batch is gone.
func (l *lane) installState(now *fsm.Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.progress.truncate(now.NextOffset) // anything above it was truncated
	l.refusal.pledges.drop(func(p *pledge) bool { return now.TruncatedAfter(p.Index) })
	if l.refusal.current != nil && now.TruncatedAfter(l.refusal.current.Index) {
		l.refusal.current = nil
	}
}

// restartAtCheckpoint makes the lane start over at the newest checkpoint.
func (l *lane) restartAtCheckpoint(why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopInput()
	l.requests.restart = true
	l.requests.interrupt(why)
}

// rejoin gives the lane the feeder's batches again, if gen is still the current catch-up. f.mu
// is held.
func (l *lane) rejoin(gen uint64) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.source.gen != gen {
		return false, errSuperseded
	}
	l.source.following = true
	if len(l.queue.waiting) == 0 && l.queue.load.bytes == 0 {
		l.progress.oldest = 0
		l.unblock()
	}
	return true, nil
}

// startCatchUp starts a catch-up if one is due and there is room.
func (l *lane) startCatchUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.source.resume == nil || l.queue.load.bytes > l.f.a.cfg.LaneBytes/2 {
		return
	}
	ctx, cancel, from, gen := l.source.begin(l.ctx)
	l.f.a.wg.Go(func() {
		defer cancel()
		err := l.f.catchUp(ctx, l, from, gen)
		var d *repair.QuarantineError
		switch {
		case err == nil || errors.Is(err, errSuperseded) || ctx.Err() != nil:
		case errors.As(err, &d):
			l.startQuarantine(d.Reason)
		default:
			l.f.a.cancel(err)
		}
	})
}

// take moves the queue to the pipe. Its load stays counted until release.
func (l *lane) take() []committedBatch {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.requests.due() {
		return nil
	}
	return l.queue.take()
}
