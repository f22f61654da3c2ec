package apply

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"sync"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// weakBroker is a broker with edited responses, which keeps less than it promises.
type weakBroker struct {
	*local

	mu    sync.Mutex
	batch func(b kafkawire.Batch) kafkawire.Batch // edits batches that are read; nil removes one
	ends  func(start, end int64) (int64, int64)   // of LogEnd
	drop  func(a broker.Append) *broker.Result    // acknowledges an append without executing it
	reads int                                     // of Range
}

func (w *weakBroker) set(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// edited applies the edit to the batches of topic a.
func (w *weakBroker) edited(topic string, raw []byte) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.batch == nil || topic != "a" {
		return raw
	}
	var out []byte
	for len(raw) > 0 {
		b, rest, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return append(out, raw...)
		}
		out = append(out, w.batch(append(kafkawire.Batch(nil), b...))...)
		raw = rest
	}
	return out
}

func (w *weakBroker) Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, error) {
	raw, start, err := w.local.Range(ctx, topic, partition, from, to, maxBytes)
	w.set(func() {
		w.reads++
		if w.ends != nil {
			start, _ = w.ends(start, 0)
		}
	})
	return w.edited(topic, raw), start, err
}

func (w *weakBroker) LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error) {
	raw, err := w.local.LastBatch(ctx, topic, partition, end)
	return w.edited(topic, raw), err
}

func (w *weakBroker) LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error) {
	start, end, err = w.local.LogEnd(ctx, topic, partition)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ends != nil && err == nil && topic == "a" {
		start, end = w.ends(start, end)
	}
	return start, end, err
}

func (w *weakBroker) Session(ctx context.Context) (Session, error) {
	s, err := w.local.Session(ctx)
	return weakSession{s, w}, err
}

type weakSession struct {
	Session
	w *weakBroker
}

func (s weakSession) Append(a broker.Append, done func(broker.Result)) {
	if r := s.w.dropped(a); r != nil {
		go done(*r)
		return
	}
	s.Session.Append(a, done)
}

// dropped calls drop under the lock, because drop may remove itself while other lanes append.
func (w *weakBroker) dropped(a broker.Append) *broker.Result {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.drop == nil {
		return nil
	}
	return w.drop(a)
}

// seal gives a batch the checksum of what it holds.
func seal(b kafkawire.Batch) kafkawire.Batch {
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}
