package watch

import (
	"context"
	"iter"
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
