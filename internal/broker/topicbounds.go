package broker

import (
	"math"
	"strconv"
	"strings"

	"lockstep/internal/kafkaconfig"
)

// bounds are the lowest and the highest value of a topic config that a broker gets.
type bounds struct{ least, most int64 }

// passedBounds excludes the values that Kafka accepts but cannot work with. On a plain broker, some of them stop only their own
// topic. Here the Raft log must keep an acknowledged batch until a broker has it, and a full log stops every topic of its group.
var passedBounds = map[string]bounds{
	// A broker refuses a batch that is larger than a segment (RECORD_LIST_TOO_LARGE), and a committed batch has up to 30 MiB.
	kafkaconfig.SegmentBytes: {32 << 20, math.MaxInt64},

	// Below 12 bytes, every append to a new segment fails. A broker also does not start if the value is below the size of an active
	// segment's index. With Kafka's default and the bound of index.interval.bytes, no index ever gets that large.
	kafkaconfig.SegmentIndexBytes: {10 << 20, math.MaxInt64},

	// Compaction and crash recovery rebuild an index with the current interval, and fail if the entries do not fit. At Kafka's
	// default, they fit for a segment of 2 GiB. The upper bound limits how much of a segment each read must scan.
	kafkaconfig.IndexIntervalBytes: {4096, 1 << 20},

	// The delay lets a flush end before its segment is closed. A failed flush takes the log directory offline.
	kafkaconfig.FileDeleteDelayMs: {1000, math.MaxInt64},
}

// Bounded returns the value that the broker gets for a numeric topic config.
func Bounded(name string, value int64) int64 {
	b, bounded := passedBounds[name]
	if !bounded {
		return value
	}
	return min(max(value, b.least), b.most)
}

// passedValue returns the value that the broker gets for a client's topic config.
func passedValue(name, value string) string {
	value = strings.ReplaceAll(value, " ", "") // the broker returns it without spaces
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || Bounded(name, n) == n {
		return value
	}
	return strconv.FormatInt(Bounded(name, n), 10)
}
