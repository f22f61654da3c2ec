package watch

import (
	"context"
	"time"
)

// WithGrace returns a context that ends some time after ctx, for work that should not be left half done.
func WithGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		Pause(longer, grace)
		cancel(context.Cause(ctx))
	})

	return longer, func() {
		stop()
		cancel(nil)
	}
}
