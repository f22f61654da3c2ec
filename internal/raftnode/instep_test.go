package raftnode

import (
	"testing"
	"time"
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
