// Package stall times out work that grows with the cluster only when it makes no progress.
package stall

import (
	"context"
	"fmt"
	"time"
)

type key struct{}

// WithTimeout returns a context that ends when Progress has not been called for the timeout. Its cause is then a
// context.DeadlineExceeded.
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(timeout, func() {
		cancel(fmt.Errorf("no progress for %s: %w", timeout, context.DeadlineExceeded))
	})

	restart := func() {
		if ctx.Err() == nil {
			timer.Reset(timeout)
			Progress(parent)
		}
	}
	return context.WithValue(ctx, key{}, restart), func() {
		cancel(nil)
		timer.Stop()
	}
}

// Progress restarts the timeouts that ctx has from WithTimeout, if any. Call it for finished work, never for a poll or a
// retry. Any goroutine.
func Progress(ctx context.Context) {
	if restart, ok := ctx.Value(key{}).(func()); ok {
		restart()
	}
}
