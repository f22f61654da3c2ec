package apply

import (
	"context"
	"errors"
	"os"
	"time"

	"lockstep/internal/apply/topics"
	"lockstep/internal/repair"
	"lockstep/internal/watch"
)

// run serves the partition until the lane is stopped. If the broker restarts, the lost connection
// ends an attempt. The next attempt waits for the broker, and attaches again (attach.go).
//
// Each partition has such a goroutine, and nearly all of them wait in run, attempt, serve and
// flow. The garbage collector halves a stack if less than a quarter is used. The frames of
// these four functions decide whether ten thousand partitions need 80 MB or 40 MB. Work before
// and after waiting is therefore in functions of its own. TestIdleLaneStack measures the sum.
func (l *lane) run() {
	defer l.cancel(ErrClosed)
	p, t := &pipe{l: l}, attempts{backoff: minBackoff}
	for {
		p.handleRequests()
		t.before = l.progress.acked
		if err := l.attempt(p); !p.afterAttempt(err, &t) {
			return
		}
	}
}

// attempts is the state of a lane's retries.
type attempts struct {
	before  int64 // acked offset before the newest attempt
	backoff time.Duration
	warned  bool
}

// afterAttempt handles the error of an attempt, and pauses if needed. It reports false when the
// lane is stopped.
func (p *pipe) afterAttempt(err error, t *attempts) bool {
	l := p.l
	var d *repair.QuarantineError
	switch {
	case l.ctx.Err() != nil || errors.Is(err, ErrClosed) || errors.Is(err, topics.ErrDeleted):
		l.stopServing(StateClosed, "", ErrClosed)
		return false
	case errors.As(err, &d):
		if !p.waitInQuarantine(d.Reason) {
			l.stopServing(StateClosed, "", ErrClosed)
			return false
		}
		t.backoff, t.warned = minBackoff, false
		return true
	}
	if p.handleRequests() {
		t.backoff, t.warned = minBackoff, false
		return true
	}
	l.showTrouble(err.Error())
	if l.progress.acked > t.before {
		t.backoff, t.warned = minBackoff, false
	}
	if l.isRefused() { // holdRefused has logged it
		t.backoff, t.warned = refusedBackoff, true
	}
	// After timeouts the pause would need many minutes to grow.
	timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	if t.warned || t.backoff < maxBackoff && !timedOut {
		l.f.a.log.Debug("attaching again", "topic", l.name, "partition", l.tp.Partition, "reason", err)
	} else {
		t.warned = true
		l.f.a.log.Warn("cannot append to the local broker and keeps trying: look at the broker's own log",
			"topic", l.name, "partition", l.tp.Partition, "group", l.f.id, "reason", err)
	}
	if l.waitRetry(t.backoff) {
		t.backoff = min(2*t.backoff, maxBackoff)
	}
	return true
}

// waitRetry waits before the next attempt. It reports false if another goroutine ends the
// pause, or the lane is stopped.
func (l *lane) waitRetry(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-l.requests.retryNow:
	case <-l.ctx.Done():
	}
	return false
}

// attempt runs serve once, in a context that other goroutines may end. A pending quarantine
// takes precedence over the error of serve.
func (l *lane) attempt(p *pipe) error {
	ctx, cancel := context.WithCancelCause(l.ctx)
	defer cancel(nil)
	may, err := l.beginService(cancel)
	if may {
		err = p.serve(ctx)
	}
	return l.endService(err)
}

// beginService reports whether the lane may serve. err is set if a pledge forbids it.
func (l *lane) beginService(cancel context.CancelCauseFunc) (may bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refusal.pledges.pause() {
		l.requests.cancelAttempt = nil
		return false, errPledged
	}
	l.requests.cancelAttempt = cancel
	return l.quarantine.pending == "", nil
}

func (l *lane) endService(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests.cancelAttempt = nil
	l.progress.compared = false
	if errors.Is(err, errConnectionLost) {
		l.f.invalidations.Add(1)
	}
	if l.quarantine.pending != "" {
		err = l.quarantine.err()
	}
	return err
}

// hasRequests reports whether the lane's goroutine must start over or drop truncated batches.
func (l *lane) hasRequests() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.requests.due()
}

// handleRequests starts over and drops truncated batches if requested. It reports whether there
// was a request.
func (p *pipe) handleRequests() bool {
	l := p.l
	l.mu.Lock()
	restart, due := l.requests.restart, l.requests.due()
	if from := l.requests.truncateFrom; from != nil {
		n := len(p.pending)
		for n > 0 && p.pending[n-1].base >= *from {
			n--
			l.queue.release(p.pending[n].load())
		}
		p.pending = p.pending[:n]
		l.requests.truncateFrom = nil
		watch.Signal(l.requests.wake)
	}
	l.mu.Unlock()
	if restart {
		p.startOver()
	}
	return due
}
