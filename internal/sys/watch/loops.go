package watch

import (
	"context"
	"iter"
	"time"
)

// Changes yields a value at once, and again after each change, until ctx ends. next is a method such as Value.Changed.
//
// The subscription is made before the body of the loop runs, so a change during the body is not missed. Several such changes cause
// only one more iteration.
func Changes[T any](ctx context.Context, next func() (T, <-chan struct{})) iter.Seq[T] {
	return func(yield func(T) bool) {
		for {
			v, changed := next()
			if !yield(v) {
				return
			}

			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}

// Until waits until ok accepts the value that next returns, and reports false if ctx ends first.
func Until[T any](ctx context.Context, next func() (T, <-chan struct{}), ok func(T) bool) bool {
	for v := range Changes(ctx, next) {
		if ok(v) {
			return true
		}
	}
	return false
}

// Each yields what a channel delivers, until ctx ends. The channel, such as that of a ticker or of Signal, must never be closed.
func Each[T any](ctx context.Context, ch <-chan T) iter.Seq[T] {
	return func(yield func(T) bool) {
		for {
			select {
			case v := <-ch:
				if !yield(v) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// Retries runs the body of a loop at once, and again after each pause, until ctx ends. The pause doubles from first to longest.
func Retries(ctx context.Context, first, longest time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		for pause := first; yield() && Pause(ctx, pause); {
			pause = min(2*pause, longest)
		}
	}
}

// Polls is Retries with a constant pause.
func Polls(ctx context.Context, pause time.Duration) func(yield func() bool) {
	return Retries(ctx, pause, pause)
}
