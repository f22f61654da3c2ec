package apply

import (
	"context"
	"errors"
	"os"
	"time"

	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
)

const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second

	// refusedBackoff is the pause before a refused batch is tried again. An operator may have
	// changed the broker's settings.
	refusedBackoff = 5 * time.Second
)

// retries is the state of a lane whose attempts fail.
type retries struct {
	ackedBefore int64 // the acked offset before the newest attempt
	backoff     time.Duration
	warned      bool
}

func (r *retries) reset() {
	r.backoff = minBackoff
	r.warned = false
}

// recoverFrom handles the error of an attempt, and returns when the next one is due. It reports false when the lane has ended.
func (w *worker) recoverFrom(err error) bool {
	l := w.l
	wrong, quarantines := errors.AsType[*repair.QuarantineError](err)
	switch {
	case l.ctx.Err() != nil, errors.Is(err, ErrClosed), errors.Is(err, topics.ErrDeleted):
		l.close()
		return false
	case quarantines:
		if !w.waitInQuarantine(wrong.Reason) {
			l.close()
			return false
		}
		w.retries.reset()
	case w.p.handleRequests():
		w.retries.reset()
	default:
		w.backOff(err)
	}
	return true
}

func (l *lane) close() {
	l.stopServing(detached{}, laneCondition{state: replicastate.Closed}, ErrClosed)
}

// backOff shows why the partition is offline, and pauses.
func (w *worker) backOff(err error) {
	l := w.l
	r := &w.retries
	refused := l.showOffline(err.Error(), isRepairStep(err))
	if l.acked() > r.ackedBefore {
		r.reset()
	}
	if refused {
		r.backoff = refusedBackoff
		r.warned = true // holdRefused has logged it
	}

	// Warn once the backoff has reached its maximum. If each attempt takes a whole timeout, that would be minutes later, so a timeout
	// warns at once.
	timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	if r.warned || r.backoff < maxBackoff && !timedOut {
		l.a.log.Debug("reconnecting", "topic", l.name, "partition", l.tp.Partition, "reason", err)
	} else {
		r.warned = true
		l.a.log.Warn("cannot append to the local broker, retrying: check the broker's own log",
			"topic", l.name, "partition", l.tp.Partition, "group", l.f.id, "reason", err)
	}

	pause := time.NewTimer(r.backoff)
	defer pause.Stop()
	select {
	case <-pause.C:
		r.backoff = min(2*r.backoff, maxBackoff)
	case <-l.requests.retryNow:
	case <-l.ctx.Done():
	}
}

// isRepairStep reports whether the lane ended an attempt on purpose, so that a repair can continue. Such an error is not a failure
// of the broker, however long the next attempt has to wait.
func isRepairStep(err error) bool {
	return errors.Is(err, errReconnect) || errors.Is(err, errVotedToTruncate)
}
