package progress

import (
	"fmt"
	"math"
	"strconv"
	"time"
)

// longest bounds an estimate in seconds, so that a sum of several estimates still fits in a Duration.
const longest = 1e9

// Left estimates how long the rest of some work takes, at the pace of the part that is done. Both are in the same unit.
// While nothing is done, it is not known, and 0.
func Left(took time.Duration, done, rest float64) (left time.Duration, known bool) {
	if done <= 0 || took <= 0 {
		return 0, false
	}
	return Duration(took.Seconds() * rest / done), true
}

// Duration converts an estimate in seconds, which may be negative or absurdly large.
func Duration(seconds float64) time.Duration {
	return time.Duration(min(max(seconds, 0), longest) * float64(time.Second))
}

// Span formats a length of time for people, in the unit that suits it.
func Span(d time.Duration) string { return Seconds(d.Seconds()) }

// Seconds is Span for a number of seconds.
func Seconds(seconds float64) string {
	const (
		minute = 60
		hour   = 3600
		day    = 24 * 3600
	)

	switch seconds = math.Round(max(seconds, 0)); {
	case seconds < 2*minute:
		return fmt.Sprintf("%.0f s", seconds)
	case seconds < 2*hour:
		return fmt.Sprintf("%.0f min", seconds/minute)
	case seconds < 10*hour:
		return strconv.FormatFloat(math.Round(10*seconds/hour)/10, 'f', -1, 64) + " h"
	case seconds < 4*day:
		return fmt.Sprintf("%.0f h", seconds/hour)
	}
	return fmt.Sprintf("%.0f days", seconds/day)
}

// Estimate is Seconds for work that is not done yet, which never takes 0 s.
func Estimate(seconds float64) string { return Seconds(max(seconds, 1)) }

// TimeLeft says how many seconds are left. A negative number means that it is not known.
func TimeLeft(seconds float64) string {
	if seconds < 0 {
		return "time left unknown"
	}
	return "about " + Estimate(seconds) + " left"
}
