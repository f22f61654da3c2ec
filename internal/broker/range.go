package broker

import (
	"context"
	"errors"
	"fmt"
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
			if want.to = min(want.to, got.LastStableOffset); want.to <= want.from {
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
