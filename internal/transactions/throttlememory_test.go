package transactions

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
)

func TestThrottleKeepsLittleMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var held throttled
		for range 2 {
			var responses atomic.Int32
			for range 10 {
				held.after(delay{time.Now().Add(throttleOpen), 1}, maxThrottledBytes/4, func() { responses.Add(1) })
			}
			atOnce := responses.Load()

			watch.Pause(t.Context(), throttlePeriod)
			if atOnce != 6 || responses.Load() != 10 {
				t.Errorf("%d responses at once and %d in all, want 6 and 10", atOnce, responses.Load())
			}
		}
	})
}
