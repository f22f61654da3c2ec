// Package offsetgap decides how many offsets a partition leaves unused after it has lost the end of its log.
//
// A consumer may have read the lost records, and keeps its position. If new records got the same offsets, it would skip them
// without an error. A recovery and a restore therefore continue the log above every offset that the lost records can have had.
package offsetgap

import (
	"math"
	"time"
)

const (
	// Min is the gap of a partition that was idle, and may still have had a burst of records. A broker writes it in about 0.2 s.
	Min = 1_000_000
	// Max limits the gap of one partition. A broker needs about half an hour to write it.
	Max = 10_000_000_000

	// rateMargin is how many times faster than ever before the producers may have written during the lost time.
	rateMargin = 4
	// timeMargin is added to the lost time, for clocks that differ and for records that waited in the producers.
	timeMargin = time.Minute
)

// Bound returns a generous estimate of how many offsets a partition has used during the lost time, from its highest known rate.
func Bound(offsetsPerSecond float64, lost time.Duration) int64 {
	seconds := max(lost, 0).Seconds() + timeMargin.Seconds()
	offsets := math.Ceil(rateMargin * offsetsPerSecond * seconds)
	switch {
	case offsets >= Max:
		return Max
	case offsets >= Min:
		return int64(offsets)
	}
	return Min
}
