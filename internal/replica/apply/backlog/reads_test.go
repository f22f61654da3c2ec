package backlog

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestReadsAreBoundedAndPassStuckLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var up atomic.Bool
		reads := NewReads(up.Load)
		begun := make(chan func(), 20)
		for range cap(begun) {
			go func() {
				if end, err := reads.Begin(t.Context(), 1<<20); err == nil {
					begun <- end
				}
			}()
		}

		<-time.After(time.Minute)
		if len(begun) != 16 {
			t.Errorf("%d MiB were read for a broker that is down", len(begun))
		}

		up.Store(true)
		<-time.After(2 * stuckAfter)
		if len(begun) != cap(begun) {
			t.Errorf("only %d lanes had their turn beside stuck ones", len(begun))
		}
		for len(begun) > 0 {
			(<-begun)()
		}
	})
}
