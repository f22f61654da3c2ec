package monitor

import (
	"testing"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode/diskguard"
)

// diskRun gives a diskPace four samples a second, in simulated time.
type diskRun struct {
	diskPace
	now time.Time
}

func (r *diskRun) run(d time.Duration, p diskguard.Pace) (last *announce.SyncReport) {
	for since := announce.Interval; since <= d; since += announce.Interval {
		r.now = r.now.Add(announce.Interval)
		sample := p
		if p.Waiting > 0 {
			sample.Waiting += since
		}
		last = r.note(r.now, sample, 0)
	}
	return last
}

var (
	fastDisk = diskguard.Pace{Usual: time.Millisecond}
	slowDisk = diskguard.Pace{Usual: 300 * time.Millisecond}
)

func TestWhenADiskIsSlow(t *testing.T) {
	r := diskRun{now: time.Now()}
	for _, step := range []struct {
		name        string
		lasts       time.Duration
		pace        diskguard.Pace
		slow        bool
		least, most float64
	}{
		{"the first writes", time.Second, slowDisk, false, 0, .3},
		{"fast", time.Minute, fastDisk, false, .001, .001},
		{"slow for a moment", 2 * time.Second, slowDisk, false, .001, .3},
		{"still slow", 2 * time.Second, slowDisk, true, .3, .3},
		{"idle", time.Minute, diskguard.Pace{}, true, .3, .3},
		{"just below the limit", time.Minute, diskguard.Pace{Usual: 90 * time.Millisecond}, true, .09, .09},
		{"fast for a moment", time.Second, fastDisk, false, .001, .09},
	} {
		if got := r.run(step.lasts, step.pace); got.Slow != step.slow || got.LeastSeconds != step.least || got.MostSeconds != step.most {
			t.Errorf("%s: %+v", step.name, got)
		}
	}
}

func TestWhenADiskStalls(t *testing.T) {
	r := diskRun{now: time.Now()}
	r.run(time.Minute, fastDisk)
	r.now = r.now.Add(5 * time.Second)
	if got := r.run(announce.Interval, diskguard.Pace{Waiting: 5 * time.Second}); got.StallSeconds != 0 {
		t.Errorf("a suspended process: %+v", got)
	}

	r.run(time.Minute, fastDisk)
	if got := r.run(4*time.Second, diskguard.Pace{Usual: time.Millisecond, Waiting: 1}); got.Stall() != 4*time.Second || !got.JustStalled() || got.Slow {
		t.Errorf("a stall: %+v", got)
	}
	if got := r.run(30*time.Second, fastDisk); got.Stall() != 4*time.Second || got.JustStalled() {
		t.Errorf("half a minute later: %+v", got)
	}
	if got := r.run(time.Minute, fastDisk); got.StallSeconds != 0 {
		t.Errorf("much later: %+v", got)
	}

	r.run(time.Second, diskguard.Pace{Usual: time.Millisecond, Waiting: 1})
	if got := r.run(2*time.Second, diskguard.Pace{Usual: time.Second, Waiting: 1}); got.StallSeconds != 0 {
		t.Errorf("a disk that has become slow: %+v", got)
	}
}

func TestARoundTripIsTheDistance(t *testing.T) {
	var trips roundTrips
	now := time.Now()
	calls := func(d, took time.Duration) map[int32]float64 {
		for end := now.Add(d); now.Before(end); now = now.Add(announce.Interval) {
			trips.note(2, now, took)
		}
		return trips.shortest(now)
	}

	if got := calls(time.Second, time.Second); len(got) > 0 {
		t.Errorf("the first calls count: %v", got)
	}
	calls(5*time.Second, time.Millisecond)
	if got := calls(5*time.Minute, time.Second); got[2] != .001 {
		t.Errorf("under load: %v", got)
	}
	if got := calls(roundTripsFor, time.Second); got[2] != 1 || len(trips.byPeer[2].spans) > historySpans+1 {
		t.Errorf("after a move: %v, in %d spans", got, len(trips.byPeer[2].spans))
	}
	if got := trips.shortest(now.Add(time.Minute)); len(got) > 0 {
		t.Errorf("a peer that is gone: %v", got)
	}
}
