package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/internal/sys/watch"
)

// Pauses of await. Each is a multiple of the shorter ones.
const (
	minAwait = 2 * time.Millisecond
	maxAwait = 128 * time.Millisecond
)

// await polls until the condition holds, an error is permanent or ctx ends. A broker does not announce changes of its state.
func await(ctx context.Context, ask func() (bool, error)) error {
	began := time.Now()
	for {
		done, err := ask()
		if done {
			return nil
		}
		if endsWait(err) {
			return err
		}
		if !watch.Pause(ctx, time.Until(nextPoll(began))) {
			return waitEnded(ctx)
		}
	}
}

// endsWait reports whether asking again cannot help. err may be nil.
func endsWait(err error) bool {
	code, isCode := errors.AsType[*CodeError](err)
	return err != nil && (!isCode || !code.Retriable())
}

func waitEnded(ctx context.Context) error {
	return fmt.Errorf("wait for the broker's metadata: %w", context.Cause(ctx))
}

// nextPoll lets the pauses grow to half of the time that has passed. Each ends at a multiple of its length, so that all who wait
// poll at the same moments, and share their requests.
func nextPoll(began time.Time) time.Time {
	now := time.Now()
	wait := minAwait
	for wait < maxAwait && 4*wait <= now.Sub(began) {
		wait *= 2
	}
	return now.Add(wait - time.Duration(now.UnixNano())%wait)
}
