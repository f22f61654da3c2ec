package proposer

import (
	"testing"
	"time"
)

// A node leads, follows for a while, and leads again.
func TestALeaderCountsOnlyItsOwnTime(t *testing.T) {
	t.Parallel()
	begin := time.Now()
	first, second := begin, begin.Add(20*time.Second)
	b := New(Config{})
	for _, step := range []struct {
		since    time.Time
		at, want time.Duration // in seconds
	}{{first, 1, 1}, {first, 3, 2}, {second, 21, 1}, {second, 25, 4}, {time.Time{}, 30, 0}} {
		b.cfg.LeadingSince = func() (time.Time, bool) { return step.since, !step.since.IsZero() }
		if got := b.advanceClock(begin.Add(step.at * time.Second)); got != step.want*time.Second {
			t.Errorf("at second %d the clock advances by %s, want %d s", step.at, got, step.want)
		}
	}
}
