package monitor

import (
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// chase is a follower that is behind the producers of one partition.
type chase struct {
	away    time.Duration
	speed   func(since time.Duration) float64 // what its broker can write, over what they send without the throttle
	plain   float64                           // the share of that without transactions
	reading time.Duration                     // how long the node reads older entries of the Raft log
	copies  float64                           // the speed at which it also copies a partition that is hardly written
	// input is the rate of producers that the throttle only delays, over the usual one. While it is nil or 0, they send as fast as
	// they get responses.
	input func(since time.Duration) float64
}

// run plays an hour. It returns when the follower first had caught up, 0 if never, and for how long the producers were throttled.
func (c chase) run(t *testing.T) (caughtUp, throttled time.Duration) {
	const perStep = 300
	behind, current := fsm.TP{Topic: 1}, fsm.TP{Topic: 1, Partition: 1}

	var need throttleNeed
	var marks commitMarks
	var w, busy, copied apply.Work
	var asked replicastate.Set
	var committed []uint64 // after each step
	for since := -c.away; since < time.Hour; since += announce.Interval {
		now := time.Unix(1e9, 0).Add(since)
		switch {
		case c.input != nil && c.input(since) > 0:
			w.Committed += uint64(c.input(since) * perStep)
		case asked.Has(behind):
			w.Committed += perStep - uint64((1-c.plain)*perStep*2/3)
		default:
			w.Committed += perStep
		}
		if asked.Has(behind) {
			throttled += announce.Interval
		}
		committed = append(committed, w.Committed)
		if since >= 0 {
			w.Written = min(w.Written+uint64(c.speed(since)*perStep), w.Committed)
			steps, _ := slices.BinarySearch(committed, w.Written) // each has as many plain batches
			w.Transactional = max(w.Transactional, w.Written-min(w.Written, uint64(c.plain*perStep*float64(steps))))
		}
		busy.Committed += 100 * perStep
		busy.Written = busy.Committed

		marks.note(now, w.Committed)
		backlogs := map[fsm.TP]apply.Backlog{behind: {Oldest: w.Written + 1, Work: w}, current: {Oldest: w.Committed, Work: busy}}
		if c.copies > 0 {
			copied.Committed++
			copied.Written += uint64(c.copies * perStep)
			copied.Transactional = copied.Written
			backlogs[fsm.TP{Topic: 2}] = apply.Backlog{Oldest: 1, Work: copied}
		}
		if asked = need.note(now, backlogs, &marks, since >= c.reading); asked.Has(current) {
			t.Fatal("a partition that keeps up is throttled")
		}
		if since > 0 && marks.age(now, w.Written) < time.Second && caughtUp == 0 {
			caughtUp = since
		}
	}
	return caughtUp, throttled
}

func steady(speed float64) func(time.Duration) float64 { return changesAt(0, 0, speed) }

func changesAt(at time.Duration, before, after float64) func(time.Duration) float64 {
	return func(since time.Duration) float64 {
		if since < at {
			return before
		}
		return after
	}
}

func TestFollowerAsksForTheThrottleOnlyIfThatHelps(t *testing.T) {
	const away = 40 * time.Second
	stutters := func(since time.Duration) float64 {
		return changesAt(10*time.Second, 0.3, 0)(since % (15 * time.Second))
	}

	bursts := func(since time.Duration) float64 {
		return changesAt(time.Second, 2.8, 0.1)((since + time.Hour) % (3 * time.Second))
	}

	for name, c := range map[string]struct {
		chase
		caughtUp, throttled time.Duration // at most; caughtUp 0: never
	}{
		"as fast as its leader":      {chase{away: away, speed: steady(1)}, 65 * time.Second, 65 * time.Second},
		"a slower machine":           {chase{away: away, speed: steady(0.7)}, 2 * time.Minute, 30 * time.Minute},
		"half are plain batches":     {chase{away: away, speed: steady(1), plain: 0.5}, 125 * time.Second, 125 * time.Second},
		"slower, and many are plain": {chase{away: 3 * time.Minute, speed: steady(0.85), plain: 0.6}, 27 * time.Minute, time.Hour},
		"it gains only with help":    {chase{away: away, speed: steady(1), plain: 0.72}, 4 * time.Minute, 4 * time.Minute},
		"most are plain batches":     {chase{away: away, speed: steady(0.9), plain: 0.9}, 0, 0},
		"fast enough alone":          {chase{away: away, speed: steady(4)}, 15 * time.Second, 0},
		"a complete replica":         {chase{away: 2 * time.Second, speed: steady(1)}, 0, 0},
		"it reads the Raft log":      {chase{away: away, speed: steady(1), reading: time.Hour}, 0, 0},
		"dead":                       {chase{away: away, speed: steady(0)}, 0, 0},
		"it hangs meanwhile":         {chase{away: away, speed: changesAt(5*time.Second, 1, 0)}, 0, 7 * time.Second},
		"it would barely gain":       {chase{away: away, speed: steady(0.35)}, 0, 2 * time.Minute},
		"hopeless, and often gone":   {chase{away: away, speed: stutters}, 0, 2 * time.Minute},
		"slow for a moment":          {chase{away: 10 * time.Minute, speed: changesAt(2*time.Second, 1, 4)}, 4 * time.Minute, 45 * time.Second},
		"beside a fast copy":         {chase{away: away, speed: steady(1), copies: 10}, 65 * time.Second, 65 * time.Second},
		"it waits for a copy":        {chase{away: away, speed: steady(0), copies: 2}, 0, 0},
		"a fast copy at first":       {chase{away: 55 * time.Minute, speed: changesAt(30*time.Second, 110, 1)}, 2 * time.Minute, time.Minute},
		"input sets the rate":        {chase{away: time.Minute, speed: steady(2), input: steady(1)}, 65 * time.Second, 21 * time.Second},
		"input, and far behind":      {chase{away: 25 * time.Minute, speed: steady(1.5), input: steady(1)}, 51 * time.Minute, 125 * time.Second},
		"input comes in bursts":      {chase{away: time.Minute, speed: steady(2), input: bursts, reading: -time.Minute}, 65 * time.Second, 21 * time.Second},
		"the rate falls a little":    {chase{away: time.Minute, speed: steady(2), input: changesAt(time.Second, 1, 0.87)}, 65 * time.Second, 21 * time.Second},
		"input falls meanwhile":      {chase{away: 25 * time.Minute, speed: steady(1), input: changesAt(10*time.Second, 1, 0.5)}, 51 * time.Minute, 7 * time.Minute},
		"input sets it at first":     {chase{away: away, speed: steady(1), input: changesAt(30*time.Second, 1, 0)}, 150 * time.Second, 90 * time.Second},
		"hopeless at first":          {chase{away: away, speed: changesAt(30*time.Second, 0.1, 1)}, 3 * time.Minute, 2 * time.Minute},
	} {
		caughtUp, throttled := c.run(t)
		if caughtUp > c.caughtUp || (caughtUp == 0) != (c.caughtUp == 0) || throttled > c.throttled {
			t.Errorf("%s: caught up after %s and throttled for %s, want at most %s and %s", name, caughtUp, throttled, c.caughtUp, c.throttled)
		}
	}
}
