package apply

import (
	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/replicastate"
)

// waiter waits until the broker has a partition's log up to an offset.
type waiter struct {
	end int64
	at  fsm.LogPosition // of the batch that ends at end; zero: any batch will do
	fn  func(error)

	takesPromise bool // it is enough that the batch is promised
}

// truncatedBy reports whether c removed the awaited batch. Batches after c in the log may use its
// offsets again.
func (w *waiter) truncatedBy(c backlog.Truncation) bool {
	return w.end > c.Offset && w.at.Before(c.Place())
}

// skippedBy reports whether a Raft snapshot replaced the awaited batch's entry, which may hide a truncation.
func (w *waiter) skippedBy(skipped uint64) bool { return w.at.Index > 0 && w.at.Index <= skipped }

// waiters are guarded by the mu of their lane, or of its logStart, until take removes them.
type waiters []waiter

// take removes and returns the waiters that match.
func (ws *waiters) take(match func(*waiter) bool) waiters {
	var taken waiters
	keep := (*ws)[:0]
	for _, w := range *ws {
		if match(&w) {
			taken = append(taken, w)
		} else {
			keep = append(keep, w)
		}
	}
	clear((*ws)[len(keep):])
	*ws = keep
	return taken
}

// reached removes and returns the waiters whose offset is at or below end.
func (ws *waiters) reached(end int64) waiters {
	return ws.take(func(w *waiter) bool { return w.end <= end })
}

// notify calls the waiters. The caller holds no lock.
func (ws waiters) notify(err error) {
	for _, w := range ws {
		w.fn(err)
	}
}

// whenVisible calls w when the lane serves the awaited batch, or with the error that prevents it.
func (l *lane) whenVisible(w waiter) {
	if waits, err := l.addWaiter(w); !waits {
		w.fn(err)
	}
}

func (l *lane) addWaiter(w waiter) (waits bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.condition.state == replicastate.Closed:
		return false, ErrClosed
	case l.condition.state.IsQuarantined():
		return false, ErrQuarantined
	}
	if err := l.history.lost(&w); err != nil {
		return false, err
	}
	if l.reaches(&w) && l.serves() {
		return false, nil
	}

	l.requests.waiters = append(l.requests.waiters, w)
	if !w.takesPromise || w.end <= l.progress.maxQueued { // a batch that is yet to come may be promised, and otherwise does not linger
		l.hurry(&l.laneState)
	}
	return true, nil
}

// reaches reports whether the lane has come as far as a waiter needs.
func (s *laneState) reaches(w *waiter) bool {
	return w.end <= s.progress.acked || w.takesPromise && w.end <= s.progress.promised
}

// takeServed follows each change of the lane's progress. It removes the waiters whose offset is now visible. l.mu is held; the caller
// notifies them after it releases l.mu.
func (l *lane) takeServed() waiters {
	if f := l.following(); f != nil {
		f.promise()
		f.announce()
	}
	if !l.serves() {
		return nil
	}
	return l.requests.waiters.take(l.reaches)
}
