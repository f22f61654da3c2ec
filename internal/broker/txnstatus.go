package broker

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// TxnStatus is the transaction status of a batch, as a read_committed consumer sees it.
type TxnStatus string

// Batches outside transactions, and markers, count as committed.
const (
	Committed TxnStatus = ""
	Aborted   TxnStatus = "aborted"
	Open      TxnStatus = "undecided" // at or above the last stable offset
)

// TxnStatuses has the transaction status of the batches of one read. With the zero value, every transactional batch is Open.
type TxnStatuses struct {
	Stable  int64   // the broker's stable offset
	Decided bool    // the batches lie below it; otherwise nothing is known of them
	Aborted []int64 // base offsets, ascending
}

// Of returns the status of one of the batches.
func (s *TxnStatuses) Of(b kafkawire.Batch) TxnStatus {
	if !b.IsTransactional() || b.IsControl() {
		return Committed
	}
	if !s.Decided {
		return Open
	}
	if _, found := slices.BinarySearch(s.Aborted, b.BaseOffset()); found {
		return Aborted
	}
	return Committed
}

// RangeWithTxnStatus is Range for a log with transactions. A read that begins below the last stable offset ends there.
// Batches and statuses come in one response, so the broker's log cleaner cannot run between them.
func (r *Reader) RangeWithTxnStatus(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, f TxnStatuses, err error) {
	got, err := r.readOrLocate(ctx, scanRange{topic: topic, partition: partition, from: from, to: to, maxBytes: maxBytes, committed: true})
	if err != nil {
		return nil, got.LogStartOffset, f, err
	}
	f.Stable = got.LastStableOffset
	if f.Stable < 0 {
		return nil, 0, f, fmt.Errorf("read %s/%d: %w: Fetch with read_committed names no stable offset", topic, partition, ErrUnsupported)
	}
	if len(got.RecordBatches) == 0 {
		batches, start, err = r.Range(ctx, topic, partition, from, to, maxBytes)
		return batches, start, f, err
	}
	f.Decided = true
	f.Aborted = abortedBatches(got.RecordBatches, got.AbortedTransactions)
	return got.RecordBatches, got.LogStartOffset, f, nil
}

// abortedBatches does what a consumer does: a producer's batches are aborted from the first offset
// that the broker names, up to its next marker.
func abortedBatches(batches []byte, named []kmsg.FetchResponseTopicPartitionAbortedTransaction) (bases []int64) {
	slices.SortFunc(named, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	aborting := make(map[int64]bool)
	for b := range kafkawire.WholeBatches(batches) {
		for ; len(named) > 0 && named[0].FirstOffset <= b.BaseOffset()+int64(b.LastOffsetDelta()); named = named[1:] {
			aborting[named[0].ProducerID] = true
		}
		if b.IsControl() {
			delete(aborting, b.ProducerID())
		} else if b.IsTransactional() && aborting[b.ProducerID()] {
			bases = append(bases, b.BaseOffset())
		}
	}
	return bases
}

// BatchesWithTxnStatus is Batches for a log with transactions.
func (r *Reader) BatchesWithTxnStatus(ctx context.Context, topic string, partition int32, from, to int64, fn func(batch []byte, f TxnStatus) error) error {
	var statuses TxnStatuses
	read := func(from int64) (batches []byte, err error) {
		batches, _, statuses, err = r.RangeWithTxnStatus(ctx, topic, partition, from, to, streamFetch)
		return batches, err
	}
	for b, err := range LogBatches(from, to, read) {
		if err != nil {
			return err
		}
		if err := fn(b, statuses.Of(b)); err != nil {
			return fmt.Errorf("read batches of %s/%d from %d to %d: %w", topic, partition, max(from, b.BaseOffset()), to, err)
		}
	}
	return nil
}
