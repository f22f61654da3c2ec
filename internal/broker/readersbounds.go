package broker

import "context"

// LogEnd is Reader.LogEnd, once a reader is free.
func (r *Readers) LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error) {
	err = r.with(ctx, func(one *Reader) error {
		start, end, err = one.LogEnd(ctx, topic, partition)
		return err
	})
	return start, end, err
}

// StableOffset is Reader.StableOffset, once a reader is free.
func (r *Readers) StableOffset(ctx context.Context, topic string, partition int32) (offset int64, err error) {
	err = r.with(ctx, func(one *Reader) error {
		offset, err = one.StableOffset(ctx, topic, partition)
		return err
	})
	return offset, err
}

// LastBatch is Reader.LastBatch, once a reader is free.
func (r *Readers) LastBatch(ctx context.Context, topic string, partition int32, end int64) (batch []byte, err error) {
	err = r.with(ctx, func(one *Reader) error {
		batch, err = one.LastBatch(ctx, topic, partition, end)
		return err
	})
	return batch, err
}
