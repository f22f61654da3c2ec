package proxy

import (
	"context"
	"time"

	"lockstep/kafkawire"
)

// Tails gives access to the ends of the logs that this node leads. The node may acknowledge a batch before its broker has it, and
// keeps the newest batches of a log, its tail, in memory.
type Tails interface {
	// AwaitBroker waits until the local broker has every batch of some partitions that this node acknowledged before the call. It
	// returns the indexes of those that the broker must not be asked for. poll is how long the caller will wait there for records.
	AwaitBroker(ctx context.Context, partitions []TopicPartition, poll time.Duration) (failed []int)

	// MayReadTails reports whether a Fetch may be served without the broker now. If the broker authorizes, that needs the cached
	// permissions of all connections to be current.
	MayReadTails(authorizes bool) bool

	// WatchTails signals wake, whose capacity must be 1, whenever the result of ReadTail may have changed. It returns false if the
	// partitions cannot be read together. In any case the caller must call stop.
	WatchTails(partitions []TopicPartition, wake chan<- struct{}) (stop func(), ok bool)

	// ReadTail appends all batches from an offset to the end of the log, as the broker stores them, and returns that end. The batches
	// must not be modified. It returns false if only the broker can serve that offset.
	ReadTail(into []kafkawire.Batch, partition TopicPartition, offset int64) (batches []kafkawire.Batch, end int64, ok bool)
}
