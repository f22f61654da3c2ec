package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"lockstep/kafkawire"
)

// Lengths in the header of a v2 record batch (Kafka's DefaultRecordBatch).
const (
	batchPrefix = 12 // baseOffset and batchLength, not counted by batchLength
	batchHeader = kafkawire.BatchHeaderLen
)

// span is the position of a batch in the log.
type span struct {
	base, last int64 // first and last offset
	size       int   // bytes including the prefix
}

// nextBatch reads the header of the batch at the start of b. If b ends before the batch
// does, ok is false and size is the number of bytes needed, or 0 if b does not even hold
// the length. Fetch responses may end like that.
func nextBatch(b []byte) (s span, ok bool, err error) {
	if len(b) < batchPrefix {
		return span{}, false, nil
	}
	s.base = int64(binary.BigEndian.Uint64(b))
	length := int64(int32(binary.BigEndian.Uint32(b[8:])))
	if s.base < 0 || length < batchHeader-batchPrefix {
		return span{}, false, fmt.Errorf("%w: batch length %d at offset %d", ErrMalformed, length, s.base)
	}
	s.size = int(length) + batchPrefix
	if len(b) < s.size {
		return s, false, nil
	}
	batch := kafkawire.Batch(b) // b holds a whole header
	if batch.Magic() != 2 {
		return span{}, false, fmt.Errorf("%w: batch of magic %d at offset %d, only 2 is supported", ErrMalformed, uint8(batch.Magic()), s.base)
	}
	delta := batch.LastOffsetDelta()
	s.last = s.base + int64(delta)
	if delta < 0 || s.last < s.base || s.last == math.MaxInt64 {
		return span{}, false, fmt.Errorf("%w: last offset delta %d at offset %d", ErrMalformed, delta, s.base)
	}
	return s, true, nil
}

// LastBatcher reads the last batch of a log, as Reader does.
type LastBatcher interface {
	LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error)
}

// LastBatchIfAny returns a log's last batch, nil if it was deleted or cannot be parsed.
func LastBatchIfAny(ctx context.Context, b LastBatcher, topic string, partition int32, end int64) (kafkawire.Batch, error) {
	raw, err := b.LastBatch(ctx, topic, partition, end)
	if errors.Is(err, ErrNoBatch) || errors.Is(err, ErrNoTopic) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if last, _, err := kafkawire.ParseBatch(raw); err == nil {
		return last, nil
	}
	return nil, nil
}
