package apply

import (
	"cmp"
	"context"
	"errors"
)

// worker is the goroutine of a lane. It runs through these phases, each of which has a file of that name:
//
//	attach   connects to the broker, and compares the broker's log with the committed log
//	fill     completes and checks the replica, without serving it
//	follow   appends committed batches, and serves clients
//	recover  handles the error that has ended another phase: it backs off, or waits in a quarantine
//
// The first three share one connection, and are called an attempt. An error of type *repair.QuarantineError from any of them
// quarantines the replica. Other goroutines call lane.startQuarantine for that.
type worker struct {
	l       *lane
	p       *pipe
	retries retries
}

// errIncomplete sends a lane back to the beginning of the phase fill, on the same connection.
var errIncomplete = errors.New("the replica must not be served yet")

// run serves the partition until the lane is stopped.
//
// Each partition has such a goroutine, and nearly all of them wait in follow. The garbage collector halves a stack if less than a
// quarter is used, so the frames from here to connection.wait decide whether ten thousand partitions need 80 MB or 40 MB. Work
// before and after waiting is therefore in functions of its own. TestIdleLaneStack measures the sum.
func (w *worker) run() {
	defer w.l.cancel(ErrClosed)
	for {
		w.p.handleRequests()
		err := w.attempt()
		if !w.recoverFrom(err) {
			return
		}
	}
}

// attempt runs the phases once, in a context that other goroutines may end. A requested quarantine takes precedence over their error.
func (w *worker) attempt() error {
	ctx, cancel := context.WithCancelCause(w.l.ctx)
	err := w.begin(cancel)
	if err == nil {
		err = w.runPhases(ctx)
	}
	err = w.end(err)
	cancel(nil)
	return err
}

// runPhases always returns an error. Nothing that it has sent can then still reach the broker's log, unless the connection was lost.
func (w *worker) runPhases(ctx context.Context) error {
	conn, err := w.p.connect(ctx)
	if err != nil {
		return err
	}
	defer conn.close()

	if err := conn.attach(ctx); err != nil {
		return err
	}
	for {
		err := conn.fill(ctx)
		if err == nil {
			err = conn.follow(ctx)
		}
		if !errors.Is(err, errIncomplete) {
			return err
		}
	}
}

// begin returns an error if the lane must not connect.
func (w *worker) begin(cancel context.CancelCauseFunc) error {
	l := w.l
	l.mu.Lock()
	defer l.mu.Unlock()
	w.retries.ackedBefore = l.progress.acked
	if l.refusal.votes.Pause() {
		return errVotedToTruncate
	}
	l.requests.cancelAttempt = cancel
	return l.requests.quarantineError()
}

func (w *worker) end(err error) error {
	l := w.l
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests.cancelAttempt = nil
	l.setPhase(detached{}, l.condition)
	if errors.Is(err, errConnectionLost) {
		l.f.checkpoints.invalidations.Add(1)
	}
	return cmp.Or(l.requests.quarantineError(), err)
}
