package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Kafka lists its transactions from 3.0 on, and a partition's producers from 2.8 on. For earlier releases this file reads both
// from the logs, which the broker writes before it updates its in-memory state.

// coordinatorLog caches __transaction_state. An import queries it once per topic, so only new records are read.
type coordinatorLog struct {
	mu     sync.Mutex
	readAt time.Time
	next   map[int32]int64 // by partition
	ids    map[string]TransactionalID
}

// loggedTransactionalIDs returns the last state of each id in the coordinator's log.
func (a *Admin) loggedTransactionalIDs(ctx context.Context, keep func(state string) bool) (all []TransactionalID, err error) {
	info, err := a.coordinatorTopic(ctx, transactionsLog)
	if errors.Is(err, ErrNoTopic) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	l := &a.coordinatorLog
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.readAt) > maxIdle { // it may be another broker by now
		l.next = make(map[int32]int64)
		l.ids = make(map[string]TransactionalID)
	}
	if err := l.catchUp(ctx, a.logs, info.Partitions); err != nil {
		l.readAt = time.Time{}
		return nil, fmt.Errorf("read %s: %w", transactionsLog, err)
	}
	l.readAt = time.Now()
	for _, t := range l.ids {
		if keep(t.State) {
			all = append(all, t)
		}
	}
	return all, nil
}

func (l *coordinatorLog) catchUp(ctx context.Context, r *Reader, partitions int32) error {
	starts, ends, err := r.LogEnds(ctx, transactionsLog, partitions)
	if err != nil {
		return err
	}
	for n, end := range ends {
		if end < l.next[n] { // the broker has lost what was read
			clear(l.next)
			clear(l.ids)
		}
	}
	for n, end := range ends {
		if err := r.Batches(ctx, transactionsLog, n, max(starts[n], l.next[n]), end, eachRecord(l.take)); err != nil {
			return err
		}
		l.next[n] = end
	}
	return nil
}

// eachRecord returns a function that passes the records of a batch to take.
func eachRecord(take func(key, value []byte) error) func(raw []byte) error {
	return func(raw []byte) error {
		b, _, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		var bad error
		err = kafkawire.VisitRecords(b, maxResponseBytes, func(r kafkawire.Record) bool {
			bad = take(r.Key, r.Value)
			return bad == nil
		})
		if err = errors.Join(err, bad); err != nil {
			return fmt.Errorf("%w: offset %d: %w", ErrMalformed, b.BaseOffset(), err)
		}
		return nil
	}
}

// take notes one record. A tombstone says that the id has expired.
func (l *coordinatorLog) take(key, value []byte) error {
	var k kmsg.TxnMetadataKey
	if err := k.ReadFrom(key); err != nil {
		return err
	}
	if value == nil {
		delete(l.ids, k.TransactionalID)
		return nil
	}
	var v kmsg.TxnMetadataValue
	if err := v.ReadFrom(value); err != nil {
		return err
	}
	t := TransactionalID{Name: k.TransactionalID, Producer: v.ProducerID, Epoch: v.ProducerEpoch, TimeoutMs: v.TimeoutMillis, State: v.State.String()}
	t.Partitions = make(map[string][]int32, len(v.Topics))
	for _, in := range v.Topics {
		t.Partitions[in.Topic] = in.Partitions
	}
	l.ids[t.Name] = t
	return nil
}

// openProducersFromLog returns the producers whose last batch in a partition is transactional and has no marker. No open
// transaction begins below the stable offset, so it reads from there.
func (a *Admin) openProducersFromLog(ctx context.Context, topic string, partitions int32) (all []Producer, err error) {
	// Read the log ends first: a transaction that holds back the stable offset below them was then open there too.
	ends, err := a.logs.listOffsets(ctx, logEnds, topic, allPartitions(partitions)...)
	if err != nil {
		return nil, err
	}
	stable, err := a.logs.listOffsets(ctx, stableOffsets, topic, allPartitions(partitions)...)
	if err != nil {
		return nil, err
	}
	for n := range partitions {
		open := make(map[int64]Producer)
		err := a.logs.Batches(ctx, topic, n, stable[n], ends[n], func(raw []byte) error {
			b, _, err := kafkawire.ParseBatch(raw)
			if err != nil {
				return fmt.Errorf("%w: %w", ErrMalformed, err)
			}
			sender := b.Sender()
			id := sender.ID
			if b.IsControl() {
				delete(open, id)
			} else if _, known := open[id]; !known && b.IsTransactional() {
				open[id] = Producer{Partition: n, ID: id, Epoch: sender.Epoch, LastSequence: -1, CoordinatorEpoch: -1, OpenFrom: b.BaseOffset()}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		if len(open) == 0 && stable[n] < ends[n] {
			all = append(all, Producer{Partition: n, ID: UnknownProducer, OpenFrom: stable[n]})
		}
		for _, p := range open {
			all = append(all, p)
		}
	}
	return sortProducers(all), nil
}
