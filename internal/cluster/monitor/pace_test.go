package monitor

import (
	"testing"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// paceRun gives a pace four samples a second, in simulated time.
type paceRun struct {
	pace
	now time.Time
}

// run samples for a time, and returns the last report and whether any was slow.
func (r *paceRun) run(d time.Duration, serving bool, lag func(since time.Duration) time.Duration) (last announce.PaceReport, slow bool) {
	for since := time.Duration(0); since < d; since += announce.Interval {
		r.now = r.now.Add(announce.Interval)
		last = r.note(r.now, lag(since).Seconds(), serving)
		slow = slow || last.Slow
	}
	return last, slow
}

func noLag(time.Duration) time.Duration           { return 0 }
func growingLag(d time.Duration) time.Duration    { return d }
func oneSecondEach(d time.Duration) time.Duration { return d % time.Second }

func TestWhatIsSlow(t *testing.T) {
	for _, c := range []struct {
		name    string
		lasts   time.Duration
		lag     func(time.Duration) time.Duration
		serving bool
		want    bool
	}{
		{"falls behind", 5 * time.Second, growingLag, true, true},
		{"a second for each request, one at a time", 5 * time.Second, oneSecondEach, true, true},
		{"one pause", 3 * time.Second, growingLag, true, false},
		{"a pause now and then", time.Minute, func(d time.Duration) time.Duration { return max(0, d%(10*time.Second)-8*time.Second) }, true, false},
		{"always a little behind", time.Minute, func(time.Duration) time.Duration { return announce.Interval }, true, false},
		{"creates a large topic", time.Minute, growingLag, false, false},
	} {
		r := paceRun{now: time.Now()}
		if last, ever := r.run(c.lasts, c.serving, c.lag); last.Slow != c.want || ever != c.want {
			t.Errorf("%s: slow at the end: %v, ever: %v; want %v", c.name, last.Slow, ever, c.want)
		}
		if last, _ := r.run(20*time.Second, true, noLag); last.Slow || last.Peak > 0 {
			t.Errorf("%s: after it has caught up: %+v", c.name, last)
		}
	}
}

// Between two slow requests a broker has no lag, and still does not look better than the others.
func TestPeakOutlastsTheLag(t *testing.T) {
	r := paceRun{now: time.Now()}
	r.run(time.Second, true, oneSecondEach)
	if last, _ := r.run(2*announce.Interval, true, oneSecondEach); last.Peak < fitness.Late.Seconds() {
		t.Errorf("the peak is %.2f s, half a second after a lag of 0.75 s", last.Peak)
	}
}

// A quarantine may last for days, and must not hide a slow broker.
func TestOnlyPartitionsThatGetBatchesExplainALag(t *testing.T) {
	for state, explains := range map[replicastate.State]bool{replicastate.Quarantined: false, replicastate.Rebuilding: false, replicastate.Copying: true, replicastate.Opening: true} {
		if explainsLag(apply.PartitionStatus{State: state}) != explains {
			t.Errorf("%s: explains a lag is not %t", state, explains)
		}
	}
}
