package monitor

import (
	"testing"
	"time"
)

// chase plays a follower that is 40 s behind producers of 1,200 items a second. speed is what its broker can write, over that.
// It returns when the follower first had caught up, 0 if never, and for how long it had the producers throttled.
func chase(span time.Duration, speed func(since time.Duration) float64) (caughtUp, throttled time.Duration) {
	const perStep, away = 300, 40 * time.Second

	var need throttleNeed
	var marks commitMarks
	now, asks := loadSample{at: time.Unix(1e9, 0)}, false
	for since := -away; since < span; since += announceEvery {
		now.at = now.at.Add(announceEvery)
		now.committed += perStep
		if asks {
			now.committed -= perStep * 2 / 3
			throttled += announceEvery
		}
		if since >= 0 {
			now.written = min(now.written+uint64(speed(since)*perStep), now.committed)
		}

		marks.note(now.at, now.committed)
		lag := marks.age(now.at, now.written)
		asks = need.note(now, lag)
		if since > 0 && lag < time.Second && caughtUp == 0 {
			caughtUp = since
		}
	}
	return caughtUp, throttled
}

func TestFollowerAsksForTheThrottleOnlyIfThatHelps(t *testing.T) {
	steady := func(speed float64) func(time.Duration) float64 { return func(time.Duration) float64 { return speed } }
	changes := func(at time.Duration, before, after float64) func(time.Duration) float64 {
		return func(since time.Duration) float64 {
			if since < at {
				return before
			}
			return after
		}
	}

	for name, c := range map[string]struct {
		speed               func(time.Duration) float64
		caughtUp, throttled time.Duration // at most, in an hour; caughtUp 0: never
	}{
		"as fast as its leader": {steady(1), 65 * time.Second, 65 * time.Second},
		"a slower machine":      {steady(0.7), 2 * time.Minute, 30 * time.Minute},
		"fast enough alone":     {steady(4), 15 * time.Second, 0},
		"dead":                  {steady(0), 0, 0},
		"it hangs meanwhile":    {changes(5*time.Second, 1, 0), 0, 7 * time.Second},
		"hopeless":              {steady(0.3), 0, 2 * time.Minute},
		"hopeless at first":     {changes(30*time.Second, 0.1, 1), 3 * time.Minute, 2 * time.Minute},
	} {
		caughtUp, throttled := chase(time.Hour, c.speed)
		if caughtUp > c.caughtUp || (caughtUp == 0) != (c.caughtUp == 0) || throttled > c.throttled {
			t.Errorf("%s: caught up after %s and throttled for %s, want at most %s and %s", name, caughtUp, throttled, c.caughtUp, c.throttled)
		}
	}
}
