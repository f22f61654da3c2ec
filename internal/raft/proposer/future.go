package proposer

import (
	"context"
	"errors"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// Future is the outcome of one proposal, for any number of goroutines that wait for it.
type Future struct {
	done   chan struct{}
	result fsm.Result
	err    error
}

// NewFuture returns a future without an outcome.
func NewFuture() *Future { return &Future{done: make(chan struct{})} }

// Complete is the proposal's done function. It is called once.
func (f *Future) Complete(r fsm.Result, err error) {
	f.result = r
	f.err = err
	close(f.done)
}

// Wait returns the outcome. If the context ends first, the error is ErrUnknownOutcome: the command stays
// proposed.
func (f *Future) Wait(ctx context.Context) (fsm.Result, error) {
	select {
	case <-f.done:
		return f.result, f.err
	case <-ctx.Done():
		return fsm.Result{}, errors.Join(ErrUnknownOutcome, context.Cause(ctx))
	}
}

// Failed reports whether the outcome is known, and is an error. It does not wait.
func (f *Future) Failed() bool { return watch.Closed(f.done) && f.err != nil }
