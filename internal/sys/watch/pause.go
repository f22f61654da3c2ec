package watch

import (
	"context"
	"time"
)

// Pause waits. It reports false if the context ended before.
func Pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// PauseAfterWork caps the CPU share of a loop whose passes can be long: it waits four times as long as has passed since the pass
// began, but at most 200 ms. It does not wait after a short pass. It reports false if the context has ended.
func PauseAfterWork(ctx context.Context, began time.Time) bool {
	took := time.Since(began)
	if took < time.Millisecond {
		return ctx.Err() == nil
	}
	return Pause(ctx, min(4*took, 200*time.Millisecond))
}
