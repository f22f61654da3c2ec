package apply

import (
	"context"
	"errors"
	"os"
	"time"

	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
)

// worker is the goroutine of a lane. It connects and appends until an error (one attempt), backs off, and tries again. It also
// waits out a quarantine.
type worker struct {
	l       *lane
	p       *pipe
	before  int64 // acked offset before the newest attempt
	backoff time.Duration
	warned  bool
}

// run serves the partition until the lane is stopped. If the broker restarts, the lost connection
// ends an attempt. The next attempt waits for the broker, and reconnects (connect.go).
//
// Each partition has such a goroutine, and nearly all of them wait in run, attempt, serve and
// flow. The garbage collector halves a stack if less than a quarter is used. The frames of
// these four functions decide whether ten thousand partitions need 80 MB or 40 MB. Work before
// and after waiting is therefore in functions of its own. TestIdleLaneStack measures the sum.
func (w *worker) run() {
	defer w.l.cancel(ErrClosed)
	for {
		w.p.handleRequests()
		w.before = w.l.progress.acked
		if err := w.attempt(); !w.afterAttempt(err) {
			return
		}
	}
}

// afterAttempt handles the error of an attempt, and backs off if needed. It reports false when the lane is stopped.
func (w *worker) afterAttempt(err error) bool {
	l := w.l
	var d *repair.QuarantineError
	switch {
	case l.ctx.Err() != nil || errors.Is(err, ErrClosed) || errors.Is(err, topics.ErrDeleted):
		w.stopServing(StateClosed, "", ErrClosed)
		return false
	case errors.As(err, &d):
		if !w.waitInQuarantine(d.Reason) {
			w.stopServing(StateClosed, "", ErrClosed)
			return false
		}
		w.backoff, w.warned = minBackoff, false
		return true
	}
	if w.p.handleRequests() {
		w.backoff, w.warned = minBackoff, false
		return true
	}
	refused := l.showOffline(err.Error(), isRepairStep(err))
	if l.progress.acked > w.before {
		w.backoff, w.warned = minBackoff, false
	}
	if refused { // holdRefused has logged it
		w.backoff, w.warned = refusedBackoff, true
	}
	// Warn once the backoff has reached its maximum. If each attempt takes a whole timeout, that would be minutes
	// later, so a timeout warns at once.
	timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	if w.warned || w.backoff < maxBackoff && !timedOut {
		l.a.log.Debug("reconnecting", "topic", l.name, "partition", l.tp.Partition, "reason", err)
	} else {
		w.warned = true
		l.a.log.Warn("cannot append to the local broker, retrying: check the broker's own log",
			"topic", l.name, "partition", l.tp.Partition, "group", l.f.id, "reason", err)
	}
	if w.waitRetry(w.backoff) {
		w.backoff = min(2*w.backoff, maxBackoff)
	}
	return true
}

// isRepairStep reports whether the lane ended an attempt on purpose, so that a repair can continue. Such an error is not a failure
// of the broker, however long the next attempt has to wait.
func isRepairStep(err error) bool {
	return errors.Is(err, errReconnect) || errors.Is(err, errVotedToTruncate)
}

// waitRetry sleeps before the next attempt. It reports false if it is interrupted or the lane is stopped.
func (w *worker) waitRetry(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-w.l.requests.retryNow:
	case <-w.l.ctx.Done():
	}
	return false
}

// attempt runs serve once, in a context that other goroutines may end. A pending quarantine
// takes precedence over the error of serve.
func (w *worker) attempt() error {
	ctx, cancel := context.WithCancelCause(w.l.ctx)
	defer cancel(nil)
	may, err := w.begin(cancel)
	if may {
		err = w.p.serve(ctx)
	}
	return w.end(err)
}

// begin reports whether the lane may serve. err is set if it promised another node to pause for a truncation.
func (w *worker) begin(cancel context.CancelCauseFunc) (may bool, err error) {
	l := w.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refusal.votes.Pause() {
		l.requests.cancelAttempt = nil
		return false, errVotedToTruncate
	}
	l.requests.cancelAttempt = cancel
	return l.quarantine.pending == "", nil
}

func (w *worker) end(err error) error {
	l := w.l
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests.cancelAttempt = nil
	l.progress.compared = false
	if errors.Is(err, errConnectionLost) {
		l.f.checkpoints.invalidations.Add(1)
	}
	if l.quarantine.pending != "" {
		err = l.quarantine.err()
	}
	return err
}

// waitInQuarantine waits until the quarantine ends. It reports false when the lane is stopped.
func (w *worker) waitInQuarantine(reason string) bool {
	l, p := w.l, w.p
	stored, known, err := l.a.notes.Quarantines.Begin(l.tp, reason, l.f.newestDispatched(), l.mustKeep()) // persist before publishing
	if err != nil {
		l.a.log.Error("cannot store that a partition is quarantined, so a restart forgets it: check the disk of data_dir",
			"partition", l.tp, "error", err)
	}
	if !known {
		l.a.countPath(PathQuarantine)
	}
	l.a.log.Error("partition quarantined on this node: not served until it is rebuilt",
		"topic", l.name, "partition", l.tp.Partition, "group", l.f.id, "reason", reason)
	p.pending, p.last = nil, nil
	select {
	case <-l.quarantine.over: // left from an earlier quarantine
	default:
	}
	l.mu.Lock()
	l.quarantine.index = stored.From // before the state shows the quarantine
	l.keep(stored.Keeps)
	l.mu.Unlock()
	w.stopServing(StateQuarantined, reason, ErrQuarantined)
	l.mu.Lock()
	l.quarantine.pending = ""
	l.mu.Unlock()
	defer l.examine(reason)()
	select {
	case <-l.quarantine.over:
	case <-l.ctx.Done():
		return false
	}
	l.mu.Lock()
	l.quarantine.index = 0
	l.mu.Unlock()
	p.renewAttempts()
	p.startOver()
	l.setState(StateOpening, "")
	l.mu.Lock()
	l.quarantine.keeps = store.Kept{} // the lane itself holds back the checkpoint again
	l.mu.Unlock()
	return true
}

// stopServing fails all waiters with err and releases the lane's memory.
func (w *worker) stopServing(s State, reason string, err error) {
	l := w.l
	l.setState(s, reason)
	l.mu.Lock()
	l.stopInput()
	l.queue.Release(l.queue.Load) // with the batches in the pipe
	l.requests.clear()
	l.forgetAhead()
	l.progress.oldest, l.refusal.current, l.progress.compared = 0, nil, false
	all := append(l.clients.waiters, l.start.waiters...)
	l.clients.waiters, l.start.waiters = nil, nil
	l.mu.Unlock()
	all.notify(err)
}
