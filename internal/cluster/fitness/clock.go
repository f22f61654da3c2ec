package fitness

import (
	"slices"
	"time"
)

// MaxClockOff is how far two clocks may differ and still agree. It is far above an announcement's network delay, and far below
// any practical retention time.
const MaxClockOff = 30 * time.Second

// latestMs is in the year 2248. Below it every difference of two clocks fits a time.Duration.
const latestMs = 1 << 43

// Reading is what a voter's wall clock shows now.
type Reading struct {
	WallMs int64
	// Confirmed is true if a majority has agreed with that clock, and the clock has not jumped since.
	Confirmed bool
}

// Clock is a node's assessment of its own wall clock. The zero value means that there was none yet.
//
// If the clocks of a majority of the voters agree, the cluster's time is the latest time that a majority has reached. Otherwise the
// node advances the last known time with its monotonic clock, and ignores jumps of its wall clock.
type Clock struct {
	// Offset is how far the wall clock is ahead of the cluster's time.
	Offset time.Duration
	// Agreed is true if the clocks of a majority agree now. A single clock never counts as agreement.
	Agreed bool
	// Confirmed is what this node reports to its peers as Reading.Confirmed.
	Confirmed bool
	// Spread is the difference between the voters' earliest and latest clock.
	Spread time.Duration

	at            time.Time // of the assessment, on the monotonic clock
	wallMs        int64     // the wall clock at the assessment
	clusterTimeMs int64     // the cluster's time at the assessment
	deleteByMs    int64     // 0: too few clocks are known
	timestampMs   int64
	everAgreed    bool
}

// Next assesses a wall clock by the readings of the live voters, the node's own included if it votes. now is on
// the monotonic clock.
func (c Clock) Next(wallMs int64, readings []Reading, voters int, now time.Time) Clock {
	wallMs = bounded(wallMs)
	next := Clock{at: now, wallMs: wallMs, clusterTimeMs: wallMs, everAgreed: c.everAgreed}
	if !c.at.IsZero() {
		next.clusterTimeMs = c.clusterTimeMs + now.Sub(c.at).Milliseconds()
	}
	times := make([]int64, len(readings))
	for i, r := range readings {
		times[i] = bounded(r.WallMs)
	}
	slices.Sort(times)
	majority := voters/2 + 1
	for i := 0; majority > 1 && i+majority <= len(times); i++ {
		next.Agreed = next.Agreed || agree(times[i], times[i+majority-1])
	}
	if next.Agreed {
		next.clusterTimeMs = times[len(times)-majority]
		next.everAgreed = true
	} else if i := slices.IndexFunc(readings, func(r Reading) bool { return r.Confirmed }); i >= 0 && !c.everAgreed {
		next.clusterTimeMs = bounded(readings[i].WallMs) // no agreement since this process started, so trust a confirmed peer
	}
	next.Offset = milliseconds(wallMs - next.clusterTimeMs)
	next.deleteByMs = next.clusterTimeMs
	if !next.Wrong() {
		next.clusterTimeMs = wallMs
		next.Confirmed = next.everAgreed
	}
	next.timestampMs = next.clusterTimeMs
	if len(times) > 0 {
		next.Spread = milliseconds(times[len(times)-1] - times[0])
	}
	if !next.Agreed {
		next.chooseSafeTimes(times, majority)
	}
	return next
}

// chooseSafeTimes chooses the times when no majority agrees. A record is deleted too soon if its timestamp is early, or
// retention's clock is late. So retention uses the earliest time, and timestamps the latest.
func (c *Clock) chooseSafeTimes(times []int64, majority int) {
	if !c.Wrong() {
		c.Offset = 0 // a small drift since the last assessment is accepted
	}
	c.deleteByMs = 0
	c.timestampMs = max(c.clusterTimeMs, c.wallMs)
	if len(times) >= majority {
		c.deleteByMs = min(times[0], c.clusterTimeMs)
	}
	if !c.everAgreed && c.Spread > MaxClockOff {
		c.timestampMs = max(c.timestampMs, times[len(times)-1])
	}
}

// Wrong says whether the clock is too far off for its node to lead.
func (c Clock) Wrong() bool { return c.Offset.Abs() > MaxClockOff }

// StillValid reports whether the assessment is still valid, that is, the wall clock has not jumped since.
func (c Clock) StillValid(wallMs int64, now time.Time) bool {
	return !c.at.IsZero() && agree(bounded(wallMs), c.wallMs+now.Sub(c.at).Milliseconds())
}

// DeleteByMs returns the time that retention may use, as of the assessment. It is unknown without a majority's clocks.
func (c Clock) DeleteByMs() (ms int64, known bool) { return c.deleteByMs, c.deleteByMs != 0 }

// TimestampMs returns the time for LogAppendTime and for checking records' timestamps. StillValid must be true for wallMs. The
// result is wallMs itself, unless the wall clock may be wrong.
func (c Clock) TimestampMs(wallMs int64) int64 { return bounded(wallMs) + c.timestampMs - c.wallMs }

func agree(aMs, bMs int64) bool { return milliseconds(aMs-bMs).Abs() <= MaxClockOff }

func bounded(ms int64) int64 { return min(max(ms, 1), latestMs) }

func milliseconds(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
