package raftnode

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/watch"
)

// After an entry with many small batches, other partitions wait for the broker, but not for long.
func TestBusyGroupKeepsInStep(t *testing.T) {
	for _, timeout := range []time.Duration{time.Hour, stepTimeout} {
		r := newFlowRig(t)
		r.b.pacing.stepTimeout = timeout
		r.small("a")
		r.commit(0)
		r.small("b", "c", "d", "e", "f")
		(<-r.stored)()
		r.commit(5)
		r.send(1, r.batch("other", 0, 10))
		if stored := <-r.stored; timeout == time.Hour {
			r.none("the broker lacks the merged batch")
			stored()
		}
		r.commit(0)
	}
}

func TestYieldWhileBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for busy, want := range map[int]time.Duration{0: 0, 4: 4 * time.Millisecond, 1000: longestYield} {
			begin := time.Now()
			waited := yieldWhileBusy(longestYield, func() {
				if busy--; busy >= 0 {
					watch.Pause(t.Context(), time.Millisecond)
				}
			})
			if took := time.Since(begin); took != want || waited != (want > 0) {
				t.Errorf("waited (%t) for %s, want %s", waited, took, want)
			}
		}
	})
}
