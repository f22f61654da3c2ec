package broker

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"lockstep/kafkawire"
)

// Range reads about maxBytes of whole batches of a partition with one request, exactly as
// the broker stores them. The first batch holds offset from. If compaction removed that
// one, it is the next batch above. No batch begins at to or above. If the first batch is
// larger than maxBytes, it comes alone. If there is no batch in [from, to), batches is
// empty. Range also returns the log start offset, even with ErrNoBatch: then from lies
// below it or beyond the log end.
func (r *Reader) Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, err error) {
	got, err := r.readOrLocate(ctx, scanRange{topic: topic, partition: partition, from: from, to: to, maxBytes: maxBytes})
	return got.RecordBatches, got.LogStartOffset, err
}

// LogBatches iterates over the batches of a log, from the one that holds offset from until one reaches offset to. It calls read
// whenever it needs more. read returns whole batches from an offset on, as Range does, and so decides which broker is asked and
// for how many bytes.
//
// An empty read ends the iteration without an error, because compaction may have removed the rest. An error of read is yielded
// unchanged. After any error the iteration ends.
func LogBatches(from, to int64, read func(from int64) ([]byte, error)) iter.Seq2[kafkawire.Batch, error] {
	return func(yield func(kafkawire.Batch, error) bool) {
		for next := from; next < to; {
			raw, err := read(next)
			if err != nil {
				yield(nil, err)
				return
			}
			if len(raw) == 0 {
				return
			}

			for b, err := range kafkawire.Batches(raw) {
				if err == nil && b.Offsets().End <= next {
					err = errEarlierBatch
				}
				if err != nil {
					yield(nil, fmt.Errorf("read the batch at offset %d: %w", next, err))
					return
				}
				next = b.Offsets().End
				if !yield(b, nil) || next >= to {
					return
				}
			}
		}
	}
}

// errEarlierBatch ends an iteration that would otherwise repeat the same read for ever.
var errEarlierBatch = errors.New("the broker returned an earlier batch")

// readOrLocate is readRange, with the log start offset also after ErrNoBatch.
func (r *Reader) readOrLocate(ctx context.Context, want scanRange) (fetched, error) {
	got, err := r.readRange(ctx, want)
	if errors.Is(err, ErrNoBatch) {
		// The response to an offset out of range does not contain the log start offset.
		var listed error
		if got.LogStartOffset, listed = r.OffsetAt(ctx, want.topic, want.partition, earliestTimestamp); listed != nil {
			err = listed
		}
	}
	if err != nil {
		err = fmt.Errorf("read batches of %s/%d from %d to %d: %w", want.topic, want.partition, want.from, want.to, err)
	}
	return got, err
}

// errStop ends a scan early.
var errStop = errors.New("enough")

// readRange returns the broker's response with only the whole batches that are wanted.
func (r *Reader) readRange(ctx context.Context, want scanRange) (fetched, error) {
	for {
		got, err := r.fetch(ctx, want)
		if err != nil {
			return fetched{}, err
		}
		records := got.RecordBatches
		if want.committed { // the broker reads its stable offset before the batches
			want.to = min(want.to, got.LastStableOffset)
			if want.to <= want.from {
				records = nil
			}
		}
		out := records[:0] // filter in place
		_, need, err := walk(records, want, func(batch []byte) error {
			if len(out)+len(batch) > int(want.maxBytes) && len(out) > 0 {
				return errStop
			}
			out = append(out, batch...)
			return nil
		})
		switch {
		case err != nil && !errors.Is(err, errStop):
			return fetched{}, err
		case len(out) > 0 || need == 0:
			got.RecordBatches = out
			return got, nil
		}
		if err := want.grow(need); err != nil {
			return fetched{}, err
		}
	}
}
