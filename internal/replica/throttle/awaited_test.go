package throttle

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitedCopyIsNotSlowed(t *testing.T) {
	th := New()
	for _, awaited := range []bool{false, true, true, false} {
		th.Awaited = func() bool { return awaited }
		th.step([]*Report{{Clients: true, Slow: true}}, false)
		if rate := th.Writes.Rate(); awaited && rate < openRate || !awaited && rate != LeastRate {
			t.Errorf("awaited %t: %d MiB/s", awaited, rate/mib)
		}
	}
}

// In a migration, two new nodes read from the one broker that serves the clients.
func TestTwoCopiesShareTheMinimumRate(t *testing.T) {
	source := &Report{Clients: true, Slow: true}
	for other, want := range map[Report]int64{{}: LeastRate, {Holds: true}: LeastRate / 2, {Healing: true}: LeastRate / 2} {
		th := New()
		th.step([]*Report{source, &other}, false)
		if got := th.Writes.Rate(); got != want {
			t.Errorf("while another node reports %+v: %d MiB/s, want %d", other, got/mib, want/mib)
		}
	}
}

func TestSmallBatchesAreNotStarved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &world{ctx: ctx, healer: New()} // a Throttle that does not run stays at SharedRate
		defer w.wg.Wait()
		defer cancel()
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
