package diskspace

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/watch"
)

const gib = 1 << 30

// machine is measured by the test's own goroutine.
type machine struct {
	*Guard
	broker  []Disk
	dirs    map[string]Disk
	pending int64
	failure error
}

func newMachine() *machine {
	m := &machine{broker: []Disk{{50 * gib, 100 * gib}}, dirs: map[string]Disk{"data": {90 * gib, 100 * gib}}}
	reserve := func(int64) int64 { return 2 * gib }
	m.Guard = New(Config{Reserve: reserve, DataDirReserve: reserve, DataDir: "data", LogDirs: []string{"logs"}, Logger: hclog.NewNullLogger(),
		BrokerDisks: func(context.Context) ([]Disk, error) { return slices.Clone(m.broker), m.failure },
		TopicSizes: func(context.Context) (map[string]int64, error) {
			return map[string]int64{"a": 1, "b": 4, "c": 3, "d": 2, "e": 0, "lockstep-scratch": 9}, nil
		},
		PendingBytes: func() int64 { return m.pending },
		stat: func(dir string) (Disk, error) {
			if d, ok := m.dirs[dir]; ok {
				return d, nil
			}
			return Disk{}, errors.New("no such directory")
		}})
	return m
}

func TestBrokersReserveAppliesOnlyToItsOwnDisk(t *testing.T) {
	m := newMachine()
	m.cfg.Reserve = func(int64) int64 { return 10 * gib }
	for total, want := range map[int64]int64{m.broker[0].Total: -gib, 20 * gib: 7 * gib} {
		m.dirs["data"] = Disk{9 * gib, total}
		m.measure(t.Context())
		if got := m.DataDirSpare(); got != want {
			t.Errorf("a disk of %d GiB can spare %d bytes, want %d", total/gib, got, want)
		}
	}
}

func TestBackupLeavesTwiceTheReserveOfItsDisk(t *testing.T) {
	m := newMachine()
	m.cfg.Reserve = func(int64) int64 { return 10 * gib }
	m.dirs["data"] = Disk{9 * gib, 20 * gib}
	m.measure(t.Context())
	for total, want := range map[int64]int64{m.broker[0].Total: -11 * gib, 20 * gib: 5 * gib, 500 * gib: NoLimit} {
		m.dirs["backup"] = Disk{9 * gib, total}
		if got := m.BackupSpare("backup"); got != want {
			t.Errorf("a disk of %d GiB can spare %d bytes, want %d", total/gib, got, want)
		}
	}

	m.broker, m.dirs["backup"] = nil, Disk{9 * gib, 500 * gib}
	m.measure(t.Context())
	if got := m.BackupSpare("backup"); got != -11*gib {
		t.Errorf("while the broker's disks are unknown, a disk can spare %d bytes", got)
	}
}

func TestLowBelowTheReserveUntilAQuarterMore(t *testing.T) {
	m := newMachine()
	for _, step := range []struct {
		free, pending int64
		low           bool
	}{{3 * gib, 0, false}, {3 * gib, gib + 1, true}, {2*gib + gib/2 - 1, 0, true}, {2*gib + gib/2, 0, false}, {2 * gib, 0, false}} {
		m.broker[0].Free, m.pending = step.free, step.pending
		m.measure(t.Context())
		if r := m.Report(); r.Low != step.low || r.Low != slices.Equal(r.Largest, []TopicSize{{"b", 4}, {"c", 3}, {"d", 2}}) {
			t.Errorf("%+v: %+v", step, r)
		}
	}
	m.dirs["data"] = Disk{gib, 100 * gib}
	m.measure(t.Context())
	if !m.Report().Low {
		t.Errorf("with a full data_dir: %+v", m.Report())
	}
}

func TestDataDirOnADiskOfItsOwn(t *testing.T) {
	m := newMachine()
	m.dirs["data"], m.pending = Disk{4 * gib, 8 * gib}, 3*gib
	m.measure(t.Context())
	if m.Report().Low {
		t.Errorf("what the Raft logs hold counts twice: %+v", m.Report())
	}
	m.dirs["data"] = Disk{gib, 8 * gib}
	m.measure(t.Context())
	if r := m.Report(); !r.Low || !r.InDataDir || r.Largest != nil {
		t.Errorf("topics are blamed: %+v", r)
	}
}

func TestMeasuresOftenOnlyWhileTheRoomFalls(t *testing.T) {
	m := newMachine()
	m.broker[0].Free = 2*gib + gib/2
	idle := m.measure(t.Context())
	m.broker[0].Free -= 2 * fallingBytes
	if falling := m.measure(t.Context()); idle != measureEvery || falling != nearEvery {
		t.Errorf("after %s while idle, and after %s while it falls", idle, falling)
	}
}

func TestUnknownCountsAsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine()
		m.broker[0].Free = gib
		m.measure(t.Context())
		m.failure = errors.New("no answer")
		m.measure(t.Context())
		if !m.Report().Low {
			t.Errorf("after one failure: %+v", m.Report())
		}
		watch.Pause(t.Context(), staleAfter)
		m.measure(t.Context())
		if m.Report().Low || !m.Report().BrokerUnknown {
			t.Errorf("a minute later: %+v", m.Report())
		}
		m.dirs["logs"] = Disk{gib, 100 * gib}
		m.measure(t.Context())
		if !m.Report().Low || m.Report().BrokerUnknown {
			t.Errorf("with broker.log_dirs: %+v", m.Report())
		}
	})
}

func TestWarnsADayAhead(t *testing.T) {
	for name, c := range map[string]struct {
		used func(minute int64) int64
		want time.Duration // 0: no warning
	}{
		"4 GiB an hour":        {func(minute int64) int64 { return minute * 4 * gib / 60 }, 10 * time.Hour},
		"1 GiB an hour":        {func(minute int64) int64 { return minute * gib / 60 }, 0},
		"retention keeps up":   {func(minute int64) int64 { return minute % 20 * gib / 2 }, 0},
		"a burst, an hour ago": {func(minute int64) int64 { return min(minute, 50) * gib / 2 }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newMachine()
			for minute := range int64(121) {
				m.broker[0].Free = 50*gib - c.used(minute)
				m.measure(t.Context())
				if minute < 15 && m.Report().Soon() {
					t.Errorf("%s: a warning after %d minutes", name, minute)
				}
				watch.Pause(t.Context(), time.Minute)
			}
			if r := m.Report(); r.Soon() != (c.want > 0) || r.Soon() && (math.Abs(r.FullIn/c.want.Seconds()-1) > 0.1 || len(r.Largest) != 3) {
				t.Errorf("%s: %+v", name, r)
			}
		})
	}
}
