package broker

import (
	"context"
	"errors"
	"sync/atomic"
)

// Readers read several logs at the same time, each over a connection of its own. Safe for use by many
// goroutines.
type Readers struct {
	all   []*Reader
	free  chan *Reader
	turns atomic.Uint32
}

// NewReaders returns a pool of n readers. Each connects at its first call.
func NewReaders(cfg Config, n int) *Readers {
	r := &Readers{free: make(chan *Reader, n)}
	for i := range n {
		r.all = append(r.all, NewReader(cfg))
		r.free <- r.all[i]
	}
	return r
}

// Batches is Reader.Batches, once a reader is free.
func (r *Readers) Batches(ctx context.Context, topic string, partition int32, from, to int64, fn func(batch []byte) error) error {
	return r.with(ctx, func(one *Reader) error { return one.Batches(ctx, topic, partition, from, to, fn) })
}

// Range is Reader.Range. A large read waits until a reader is free.
func (r *Readers) Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, err error) {
	if maxBytes <= smallFetch {
		return r.next().Range(ctx, topic, partition, from, to, maxBytes)
	}
	err = r.with(ctx, func(one *Reader) error {
		batches, start, err = one.Range(ctx, topic, partition, from, to, maxBytes)
		return err
	})
	return batches, start, err
}

// RangeWithTxnStatus is Reader.RangeWithTxnStatus, once a reader is free.
func (r *Readers) RangeWithTxnStatus(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, f TxnStatuses, err error) {
	err = r.with(ctx, func(one *Reader) error {
		batches, start, f, err = one.RangeWithTxnStatus(ctx, topic, partition, from, to, maxBytes)
		return err
	})
	return batches, start, f, err
}

// LogEnd is Reader.LogEnd.
func (r *Readers) LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error) {
	return r.next().LogEnd(ctx, topic, partition)
}

// StableOffset is Reader.StableOffset.
func (r *Readers) StableOffset(ctx context.Context, topic string, partition int32) (int64, error) {
	return r.next().StableOffset(ctx, topic, partition)
}

// LastBatch is Reader.LastBatch.
func (r *Readers) LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error) {
	return r.next().LastBatch(ctx, topic, partition, end)
}

// next returns the readers in turn. It is for calls that share their requests, which they could not if each had a reader to itself.
func (r *Readers) next() *Reader {
	return r.all[r.turns.Add(1)%uint32(len(r.all))]
}

func (r *Readers) with(ctx context.Context, read func(*Reader) error) error {
	select {
	case one := <-r.free:
		defer func() { r.free <- one }()
		return read(one)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Close aborts the requests in progress and closes the connections. Idempotent.
func (r *Readers) Close() (err error) {
	for _, one := range r.all {
		err = errors.Join(err, one.Close())
	}
	return err
}
