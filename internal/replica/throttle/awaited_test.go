package throttle

import (
	"testing"
	"time"
)

func TestAwaitedCopyIsNotSlowed(t *testing.T) {
	th := New(false)
	for _, awaited := range []bool{false, true, true, false} {
		th.Awaited = func() bool { return awaited }
		th.step([]*Report{{Clients: true, Slow: true}}, false)
		if rate := th.Writes.Rate(); awaited && rate < openRate || !awaited && rate != LeastRate {
			t.Errorf("awaited %t: %d MiB/s", awaited, rate/mib)
		}
	}
}

func TestSmallBatchesAreNotStarved(t *testing.T) {
	inWorld(t, false, func(t *testing.T, w *world) {
		w.old.Store(true)
		for range 15 {
			w.heal()
		}

		began := time.Now()
		for range 1024 {
			if err := w.healer.Writes.Take(w.ctx, 2<<10); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took < time.Second || took > 5*time.Second {
			t.Errorf("2 MiB of small batches took %v beside 15 copies of large ones", took)
		}
	})
}
