package diskspace

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lockstep/configs"
	"lockstep/internal/sys/watch"
)

// copying takes MiB after MiB, as fast as it may.
type copying struct {
	taken atomic.Int64
	why   watch.Value[string]
}

func (m *machine) copy(t *testing.T) *copying {
	c := new(copying)
	go func() {
		for m.Take(t.Context(), 1<<20, c.why.Set) == nil {
			c.taken.Add(1 << 20)
		}
	}()
	synctest.Wait()
	return c
}

// pass measures for some seconds. The disk shows what was taken half a second later.
func (m *machine) pass(t *testing.T, c *copying, free int64) {
	for range 20 {
		taken := c.taken.Load()
		watch.Pause(t.Context(), onDiskAfter/2)
		m.measure(t.Context())
		synctest.Wait()
		m.broker[0].Free = free - taken
	}
}

func TestCopiesWaitAtTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine()
		m.broker[0].Free = 3 * gib
		c := m.copy(t)
		if c.taken.Load() != 0 || c.why.Get() != "" {
			t.Errorf("before the first measurement: %d bytes, %q", c.taken.Load(), c.why.Get())
		}
		m.pass(t, c, 3*gib)
		if r := m.Report(); c.taken.Load() != gib || c.why.Get() == "" || !r.CopiesWait || r.Low || len(r.Largest) == 0 {
			t.Errorf("%d bytes, %q, %+v", c.taken.Load(), c.why.Get(), r)
		}
		// Neither a full data_dir nor what the broker lacks holds it up: both end only with the copy.
		m.dirs["data"], m.pending = Disk{0, 8 * gib}, 4*gib
		m.pass(t, c, 4*gib)
		if c.taken.Load() != 2*gib {
			t.Errorf("with more room: %d bytes", c.taken.Load())
		}
	})
}

func TestCopiesWaitForTheBrokersFirstAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine()
		m.failure = ErrBrokerDown
		m.measure(t.Context())
		if c := m.copy(t); c.taken.Load() != 0 || c.why.Get() != "" {
			t.Errorf("data_dir's room was taken for the broker's: %d bytes, %q", c.taken.Load(), c.why.Get())
		}
	})
}

func TestNoCopyWaitsWithoutAReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine()
		m.cfg.Reserve, m.broker[0].Free = configs.Disk{}.ReserveOf, 0
		m.measure(t.Context())
		if err := m.Take(t.Context(), gib, nil); err != nil {
			t.Error(err)
		}
	})
}

func TestSpareIsThatOfTheBrokersDisks(t *testing.T) {
	m := newMachine()
	m.broker, m.pending = []Disk{{50 * gib, 100 * gib}, {50 * gib, 100 * gib}, {12 * gib, 100 * gib}}, gib
	m.dirs["data"] = Disk{3 * gib, 8 * gib}
	m.measure(t.Context())
	if spare := m.Report().Spare; spare == nil || *spare != 57*gib {
		t.Errorf("the report is %+v", m.Report())
	}
	m.broker = nil
	m.measure(t.Context())
	if spare := m.Report().Spare; spare != nil {
		t.Errorf("a broker that does not tell has %d bytes", *spare)
	}
}

func TestReserveAboveTheSizeOfDataDir(t *testing.T) {
	m, d := newMachine(), configs.Disk{Reserve: 20 * configs.GiB}
	m.cfg.Reserve, m.cfg.DataDirReserve, m.dirs["data"] = d.ReserveOf, d.DataDirReserveOf, Disk{3 * gib, 8 * gib}
	m.measure(t.Context())
	if m.Report().Low {
		t.Errorf("%+v", m.Report())
	}
}
