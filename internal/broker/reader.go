package broker

import (
	"context"
	"fmt"

	"lockstep/kafkawire"
)

// Fetch sizes: for the last batch, and for a stream of batches.
const (
	smallFetch  = 64 << 10
	streamFetch = 1 << 20
)

// Special timestamps of ListOffsets.
const (
	latestTimestamp   = -1
	earliestTimestamp = -2
)

// Reader reads the local broker's log over its own connection, one request at a time.
// Safe for use by many goroutines, also during a call of Batches.
type Reader struct {
	cfg    Config
	caller *caller

	offsets      *shared[offsetQuestion, listedOffsets]
	smallFetches *shared[scanRange, fetchedPartitions]
}

// NewReader returns a Reader. The first call connects.
func NewReader(cfg Config) *Reader {
	r := &Reader{cfg: cfg.WithDefaults()}
	r.caller = newCaller(&r.cfg)
	r.offsets = newShared(r.caller, partitionsPerRequest, requestSharedOffsets)
	r.smallFetches = newShared(r.caller, sharedFetchBytes, requestRecords)
	return r
}

// Close aborts the request in progress and closes the connection. Idempotent.
func (r *Reader) Close() error {
	r.caller.close()
	return nil
}

// LogEnd returns the log start offset and the log end offset of a partition. It uses
// ListOffsets with isolation level 0: with one replica that returns the log end, not the
// last stable offset. If the broker does not have the partition, the error is ErrNoTopic.
// A starting broker returns a retriable *CodeError.
func (r *Reader) LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error) {
	// Both offsets only grow, so start <= end holds if start is read first. Kafka refuses
	// a request for both as a duplicate partition.
	if start, err = r.listOffset(ctx, logStarts, topic, partition); err == nil {
		end, err = r.listOffset(ctx, logEnds, topic, partition)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("read log end of %s/%d: %w", topic, partition, err)
	}
	return start, end, nil
}

// LogEnds is LogEnd for partitions [0, partitions) of a topic.
func (r *Reader) LogEnds(ctx context.Context, topic string, partitions int32) (starts, ends map[int32]int64, err error) {
	all := allPartitions(partitions)
	if starts, err = r.listOffsets(ctx, logStarts, topic, all...); err == nil {
		ends, err = r.listOffsets(ctx, logEnds, topic, all...)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read log ends of %s: %w", topic, err)
	}
	return starts, ends, nil
}

// OffsetAt returns the offset at a timestamp.
func (r *Reader) OffsetAt(ctx context.Context, topic string, partition int32, timestamp int64) (int64, error) {
	return r.listOffset(ctx, offsetQuery{timestamp, listUncommitted}, topic, partition)
}

// LastBatch returns the batch that holds offset end-1, where end is the log end offset.
// It returns ErrNoBatch if end-1 is outside the log, or the log has no batch there. The
// caller owns the slice.
func (r *Reader) LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error) {
	if end <= 0 {
		return nil, fmt.Errorf("read last batch of %s/%d: %w", topic, partition, ErrNoBatch)
	}
	return r.last(ctx, scanRange{topic: topic, partition: partition, from: end - 1, to: end, maxBytes: smallFetch})
}

// LastAsStored is LastBatch, but does not restore a producer id that Serial mode masked.
func (r *Reader) LastAsStored(ctx context.Context, topic string, partition int32, end int64) ([]byte, error) {
	return r.last(ctx, scanRange{topic: topic, partition: partition, from: end - 1, to: end, maxBytes: smallFetch, masked: true})
}

func (r *Reader) last(ctx context.Context, want scanRange) ([]byte, error) {
	var found []byte
	err := r.scan(ctx, want, func(batch []byte) error {
		// Copy the batch: the response may hold 64 KiB of others.
		found = append([]byte(nil), batch...)
		return nil
	})
	if err == nil && found == nil {
		err = ErrNoBatch
	}
	if err != nil {
		return nil, fmt.Errorf("read last batch of %s/%d before offset %d: %w", want.topic, want.partition, want.to, err)
	}
	return found, nil
}

// Batches calls fn with every batch that holds an offset in [from, to), in order, as the
// applier sent it. Control batches are included. The first batch may start below from,
// and the last may end above to. Batches reads about 1 MiB at a time, and more only if
// one batch is larger.
//
// It skips offsets that compaction removed. If the log starts above from or ends below
// to, it calls fn with the batches before that and returns ErrNoBatch. If fn returns an
// error, Batches wraps and returns it. A batch shares memory with its neighbours: copy
// what you keep.
func (r *Reader) Batches(ctx context.Context, topic string, partition int32, from, to int64, fn func(batch []byte) error) error {
	err := r.scan(ctx, scanRange{topic: topic, partition: partition, from: from, to: to, maxBytes: streamFetch}, fn)
	if err != nil {
		return fmt.Errorf("read batches of %s/%d from %d to %d: %w", topic, partition, from, to, err)
	}
	return nil
}

// scanRange is what scan reads: offsets [from, to), maxBytes per request.
type scanRange struct {
	topic     string
	partition int32
	from, to  int64
	maxBytes  int32
	masked    bool // leave masked producer ids as they are
	committed bool // read with read_committed
}

// grow raises maxBytes to need, the size of a batch that came cut off.
func (s *scanRange) grow(need int) error {
	switch {
	case need > maxResponseBytes-smallFetch:
		return fmt.Errorf("%w: batch of %d bytes at offset %d is above the response limit", ErrMalformed, need, s.from)
	case int64(need) <= int64(s.maxBytes):
		return fmt.Errorf("%w: %d bytes asked, the batch of %d bytes at offset %d came cut off", ErrMalformed, s.maxBytes, need, s.from)
	}
	s.maxBytes = int32(need)
	return nil
}

func (r *Reader) scan(ctx context.Context, want scanRange, fn func([]byte) error) error {
	base := want.maxBytes
	for want.from < want.to {
		got, err := r.fetch(ctx, want)
		if err != nil {
			return err
		}
		next, need, err := walk(got.RecordBatches, want, fn)
		if err != nil {
			return err
		}
		switch {
		case next > want.from:
			want.from = next
			want.maxBytes = base
		case need == 0:
			return fmt.Errorf("%w: nothing at offset %d", ErrNoBatch, want.from)
		default:
			if err := want.grow(need); err != nil {
				return err
			}
		}
	}
	return nil
}

// walk calls fn with every whole batch in records. It returns the next offset to read,
// and the size of a batch that is cut off at the end.
func walk(records []byte, want scanRange, fn func([]byte) error) (next int64, need int, err error) {
	next = want.from
	for len(records) > 0 {
		s, ok, err := nextBatch(records)
		if err != nil {
			return next, 0, err
		}
		if !ok {
			if s.size == 0 { // records does not even hold the length
				return next, int(want.maxBytes) + batchHeader, nil
			}
			return next, s.size, nil
		}
		if s.base >= want.to {
			return want.to, 0, nil
		}
		if s.last >= next {
			if !want.masked && kafkawire.ProducerMasked(records) {
				kafkawire.FlipProducer(records, s.size)
			}
			if err := fn(records[:s.size:s.size]); err != nil {
				return next, 0, err
			}
			next = s.last + 1
		}
		records = records[s.size:]
	}
	return next, 0, nil
}
