package diskguard

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func write(m *Meter, syncs int, took time.Duration) {
	_ = m.Time(syncs, func() error { // it returns this nil
		<-time.After(took)
		return nil
	})
}

func TestMeterFollowsTheDiskAndNotOneStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		write(&m, 2, 2*time.Millisecond)

		var groups sync.WaitGroup
		for range 16 {
			groups.Go(func() { write(&m, 1, 20*time.Second) })
		}
		<-time.After(5 * time.Second)
		if p := m.Pace(); p != (Pace{Usual: time.Millisecond, Waiting: 5 * time.Second}) {
			t.Errorf("during the stall: %+v", p)
		}

		groups.Wait()
		if p := m.Pace(); p != (Pace{Usual: time.Millisecond}) {
			t.Errorf("after the stall: %+v", p)
		}

		for range 5 {
			write(&m, 1, 300*time.Millisecond)
		}
		if p := m.Pace(); p.Usual != 300*time.Millisecond {
			t.Errorf("on a slow disk: %+v", p)
		}

		<-time.After(staleAfter)
		if p := m.Pace(); p.Usual != 0 || m.LastKnown() != 300*time.Millisecond {
			t.Errorf("without writes: %+v, and %s at last", p, m.LastKnown())
		}
	})
}
