package watch

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestChangesMissesNoChangeDuringItsBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		var value Value[int]
		var seen []int
		for v := range Changes(ctx, value.Changed) {
			seen = append(seen, v)
			if v == 0 {
				value.Set(1)
				value.Set(2)
			}
		}
		if !slices.Equal(seen, []int{0, 2}) {
			t.Errorf("saw %v, want the first value and the newest", seen)
		}
	})
}

func TestChangesYieldsOnceAfterItsContextHasEnded(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	if seen := slices.Collect(Changes(ctx, new(Index).Changed)); len(seen) != 1 {
		t.Errorf("saw %v, want one value", seen)
	}
}

func TestEachEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()

		if ticks := slices.Collect(Each(ctx, time.Tick(time.Second))); len(ticks) != 3 {
			t.Errorf("%d ticks in 3.5 s", len(ticks))
		}
	})
}

func TestRetriesDoubleTheirPauseUpToTheLongest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()

		began := time.Now()
		var seconds []float64
		for range Retries(ctx, time.Second, 3*time.Second) {
			seconds = append(seconds, time.Since(began).Seconds())
		}
		if !slices.Equal(seconds, []float64{0, 1, 3, 6, 9}) {
			t.Errorf("attempts after %v s", seconds)
		}
	})
}
