// Package copytime estimates how long it takes to write a new replica, either by Produce or as segment files. Produce must write
// a filler record for every offset that has no record, while gaps in segment files cost nothing.
//
// The rates are assumptions for a small machine. Every estimate that is made before a copy begins uses them. A running copy
// measures its own rate instead (package repair).
package copytime

import (
	"fmt"
	"time"

	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/progress"
)

// The assumed rates, per second.
const (
	produceBytes      = 55 << 20
	produceBatches    = 10_000
	produceFillers    = 5_000_000
	producePartitions = 200

	segmentBytes      = 120 << 20
	segmentBatches    = 300_000
	segmentPartitions = 50 // the broker creates each one twice
)

// ComparedBytes is the assumed rate at which a comparison of keys reads its two logs together, per second.
const ComparedBytes = 80 << 20

// Work is what a copy has to write. What is not known is 0.
type Work struct {
	Bytes      int64
	Batches    int64
	Fillers    int64 // offsets without a record
	Partitions int64
}

// Plus returns the sum of both.
func (w Work) Plus(other Work) Work {
	return Work{w.Bytes + other.Bytes, w.Batches + other.Batches, w.Fillers + other.Fillers, w.Partitions + other.Partitions}
}

// ByProduce is the time if the broker checks every record, and gets a filler for every offset without one.
func (w Work) ByProduce() time.Duration {
	records := max(float64(w.Bytes)/produceBytes, float64(w.Batches)/produceBatches)
	return progress.Duration(records + float64(w.Fillers)/produceFillers + float64(w.Partitions)/producePartitions)
}

// AsSegments is the time if the broker loads segment files, in which offsets without a record cost nothing.
func (w Work) AsSegments() time.Duration {
	records := max(float64(w.Bytes)/segmentBytes, float64(w.Batches)/segmentBatches)
	return progress.Duration(records + float64(w.Partitions)/segmentPartitions)
}

// Time estimates the duration for segment files or for Produce. limit is recovery.copy_bytes_per_second, or 0 for no limit.
func (w Work) Time(asSegments bool, limit int64) time.Duration {
	unlimited := w.ByProduce()
	counted := float64(w.Bytes) + float64(w.Fillers) // the limit counts a filler's offset as a byte
	if asSegments {
		unlimited = w.AsSegments()
		counted = float64(w.Bytes)
	}

	if limit <= 0 {
		return unlimited
	}
	return max(unlimited, progress.Duration(counted/float64(limit)))
}

// BothWays describes the estimates for segment files and for Produce, for use in a message.
func (w Work) BothWays(limit int64) string {
	seconds := w.Time(true, limit).Seconds()
	slowed := ""
	if throttled, longer := Throttled(w.Bytes, seconds); longer {
		slowed = fmt.Sprintf(" (%s if it is slowed for the clients)", progress.Estimate(throttled))
	}
	return fmt.Sprintf("about %s as segment files%s, or %s by Produce", progress.Estimate(seconds), slowed, progress.Estimate(w.Time(false, limit).Seconds()))
}

// Throttled returns the seconds that bytes take at the lowest rate of the throttle, and whether that is notably longer than an estimate.
func Throttled(bytes int64, estimate float64) (seconds float64, longer bool) {
	const notable = 10 // seconds

	seconds = float64(bytes) / throttle.SharedRate
	return seconds, seconds > max(2*estimate, notable)
}
