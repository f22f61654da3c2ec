package broker

import (
	"context"
	"fmt"
)

// Isolation levels of ListOffsets.
const (
	listUncommitted = 0
	listCommitted   = 1
)

// StableOffset returns the offset up to which a consumer with read_committed may read: the first one of the oldest open
// transaction, or else the log end offset. Kafka never reports one below its log start. The errors are those of LogEnd.
func (r *Reader) StableOffset(ctx context.Context, topic string, partition int32) (int64, error) {
	offset, err := r.listOffset(ctx, stableOffsets, topic, partition)
	if err != nil {
		return 0, fmt.Errorf("read the stable offset of %s/%d: %w", topic, partition, err)
	}
	return offset, nil
}
