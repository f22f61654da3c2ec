package proposer

import (
	"context"
	"errors"
	"testing"

	"lockstep/fsm"
)

// A waiter that gives up does not know the outcome, and takes nothing from those that come later.
func TestFutureOutlivesAWaiter(t *testing.T) {
	f := NewFuture()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Wait(ended); !errors.Is(err, ErrUnknownOutcome) || !errors.Is(err, context.Canceled) || f.Failed() {
		t.Errorf("before the answer: %v, failed %t", err, f.Failed())
	}
	f.Complete(fsm.Result{BaseOffset: 5}, nil)
	for range 2 {
		if r, err := f.Wait(t.Context()); err != nil || r.BaseOffset != 5 || f.Failed() {
			t.Errorf("offset %d, %v, failed %t", r.BaseOffset, err, f.Failed())
		}
	}
	f = NewFuture()
	f.Complete(fsm.Result{}, ErrNotLeader)
	if _, err := f.Wait(t.Context()); !errors.Is(err, ErrNotLeader) || !f.Failed() {
		t.Errorf("after a failure: %v, failed %t", err, f.Failed())
	}
}
