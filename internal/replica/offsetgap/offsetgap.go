// Package offsetgap decides how many offsets a partition leaves unused after it has lost the end of its log.
//
// A consumer may have read the lost records, and keeps its position. If new records got the same offsets, it would skip them
// without an error. A recovery, a restore and a new cluster on an earlier one's broker therefore continue the log above every offset
// that the lost records can have had.
package offsetgap

import (
	"math"
	"time"
)

const (
	// Min is the gap of a partition that was idle, and may still have had a burst of records. A broker writes it in about 0.2 s.
	Min = 1_000_000
	// Max limits an estimate. A broker needs about half an hour to write it.
	Max = 10_000_000_000

	// UnknownLoss is the lost time if nothing says when the log was last complete.
	UnknownLoss = 24 * time.Hour

	// rateMargin is how many times faster than ever before the producers may have written during the lost time.
	rateMargin = 4
	// timeMargin is added to the lost time, for clocks that differ and for records that waited in the producers.
	timeMargin = time.Minute
	// minGrowth is how many offsets each lost second adds at least. It costs a broker about a second for each lost day.
	minGrowth = 50

	// RatePeriod is the time over which a peak rate is measured. It must not depend on the lost time, or the estimate would not grow
	// with that. With this length, even the shortest gap has room for the busiest period once more.
	RatePeriod = rateMargin * timeMargin

	// SlowRate is the rate, in offsets per second, up to which a partition gets the same gap as an idle one.
	SlowRate = float64(minGrowth) / rateMargin
)

// Bound returns a generous estimate of how many offsets a partition has used during the lost time, from its highest known rate.
//
// It grows with every lost moment, even for an idle partition. The cluster that continues the log may be lost too, and leave no
// trace. A later estimate from the same log end must then pass that cluster's gap and its records.
func Bound(offsetsPerSecond float64, lost time.Duration) int64 {
	growth := float64(minGrowth)
	if offsetsPerSecond > SlowRate { // false for NaN
		growth = rateMargin * offsetsPerSecond
	}
	growth = min(growth, Max)

	initial := max(growth*timeMargin.Seconds(), Min)
	return int64(math.Ceil(min(initial+growth*max(lost, 0).Seconds(), Max)))
}

// Reached returns how far a log is known to have reached, given a known end and a group's committed offset. A client may commit any
// number, so one that lies beyond every estimate proves nothing.
func Reached(end, committed int64) int64 {
	if committed > end && committed-end <= Max {
		return committed
	}
	return end
}
