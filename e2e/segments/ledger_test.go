//go:build e2e

package segments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// entry is a record without its offset.
type entry struct {
	key, value string
	timestamp  int64
}

func entryOf(r *kgo.Record) entry {
	return entry{string(r.Key), string(r.Value), r.Timestamp.UnixMilli()}
}

// ledger knows every committed record.
type ledger struct {
	writing sync.Mutex // held during a round of the writers
	rounds  atomic.Int64

	mu        sync.Mutex
	committed map[harness.TopicPartition]map[int64]entry
}

// newLedger begins with what a broker was seeded with.
func newLedger(t *testing.T, b *harness.Broker, topics []topic) *ledger {
	l := &ledger{committed: map[harness.TopicPartition]map[int64]entry{}}
	for _, topic := range topics {
		for p := range topic.Partitions {
			records, _, err := source{addr: b.Addr()}.read(t.Context(), topic.Name, p, topic.Start)
			must(t, err)
			if len(records) != topic.Batches*topic.Records {
				t.Fatalf("%s/%d was seeded with %d records", topic.Name, p, len(records))
			}
			l.committed[harness.TopicPartition{Topic: topic.Name, Partition: p}] = records
		}
	}
	return l
}

func (l *ledger) commit(records []*kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, r := range records {
		l.committed[harness.TopicPartition{Topic: r.Topic, Partition: r.Partition}][r.Offset] = entryOf(r)
	}
}

func (l *ledger) of(t topic, partition int32) map[int64]entry {
	l.mu.Lock()
	defer l.mu.Unlock()

	return maps.Clone(l.committed[harness.TopicPartition{Topic: t.Name, Partition: partition}])
}

// isAt returns an error unless a source has the committed records of a topic, and no others.
// Compaction may have removed all but the last of a key.
func (l *ledger) isAt(ctx context.Context, from source, t topic) error {
	for p := range t.Partitions {
		got, end, err := from.read(ctx, t.Name, p, t.Start)
		if err != nil {
			return err
		}
		if end < t.End() {
			return fmt.Errorf("partition %d ends at %d", p, end)
		}

		want, last := l.of(t, p), map[string]int64{}
		for offset, e := range got {
			if want[offset] != e {
				return fmt.Errorf("partition %d has the key %q at offset %d, which was not committed so", p, e.key, offset)
			}
			last[e.key] = max(last[e.key], offset)
		}
		for offset, e := range want {
			if got[offset] != e && (!t.Compacted || last[e.key] < offset) {
				return fmt.Errorf("partition %d lacks the key %q at offset %d", p, e.key, offset)
			}
		}
	}
	return nil
}

// source is a node, which serves its own replica to its rack, or a broker.
type source struct{ addr, rack string }

func (s source) fetch(ctx context.Context, topic string, partition int32, offset int64) (*kmsg.FetchResponseTopicPartition, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, mib

	req := &kmsg.FetchRequest{Version: 11, ReplicaID: -1, MaxBytes: mib, IsolationLevel: 1, SessionEpoch: -1, Rack: s.rack}
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := harness.RawCall[*kmsg.FetchResponse](ctx, s.addr, req)
	if err != nil {
		return nil, err
	}

	got := &resp.Topics[0].Partitions[0]
	return got, kerr.ErrorForCode(got.ErrorCode)
}

// read returns what a consumer with read_committed gets, and the log end offset. No transaction may be open.
func (s source) read(ctx context.Context, topic string, partition int32, offset int64) (map[int64]entry, int64, error) {
	records := map[int64]entry{}
	for {
		got, err := s.fetch(ctx, topic, partition, offset)
		if err != nil {
			return nil, 0, fmt.Errorf("partition %d, offset %d: %w", partition, offset, err)
		}
		if offset >= got.HighWatermark {
			return records, offset, nil
		}

		opts := kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted()}
		fetched, next := kgo.ProcessFetchPartition(opts, got, kgo.DefaultDecompressor(), nil)
		if fetched.Err != nil || next <= offset {
			stuck := fmt.Errorf("partition %d has nothing at offset %d: stable offset %d, end %d", partition, offset, got.LastStableOffset, got.HighWatermark)
			return nil, 0, errors.Join(stuck, fetched.Err)
		}

		for _, r := range fetched.Records {
			records[r.Offset] = entryOf(r)
		}
		offset = next
	}
}

// writer is one producer of a ledger.
type writer struct {
	ledger *ledger
	id     string
	opts   []kgo.Opt
	life   context.Context
	client *kgo.Client
	topics []topic
	open   []*kgo.Record
}

// writer returns a producer with transactions, or without if there is no id.
func (l *ledger) writer(t *testing.T, bootstrap []string, id string, topics []topic) *writer {
	opts := append(harness.ClientOpts(bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.UnknownTopicRetries(-1), kgo.AlwaysRetryEOF(), kgo.RequestRetries(10_000), kgo.RetryTimeout(patience))
	if id != "" {
		opts = append(opts, kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
	}

	w := &writer{ledger: l, id: id, opts: opts, life: t.Context(), topics: topics}
	must(t, w.connect())
	return w
}

// connect starts a new client. It is closed before the test's cleanups, which wait for its records.
func (w *writer) connect() error {
	client, err := kgo.NewClient(w.opts...)
	if err != nil {
		return err
	}

	w.client = client
	context.AfterFunc(w.life, client.Close)
	return nil
}

// send writes two records to each partition. One key comes again and again, and the other soon stays.
func (w *writer) send(ctx context.Context) ([]*kgo.Record, error) {
	round := w.ledger.rounds.Add(1)
	value := fmt.Appendf(nil, "%02000d", round)

	var records []*kgo.Record
	for _, t := range w.topics {
		for p := range t.Partitions {
			for _, key := range []string{"hot", fmt.Sprint("cold-", round/4)} {
				records = append(records, &kgo.Record{Topic: t.Name, Partition: p, Key: []byte(key), Value: value})
			}
		}
	}
	return records, w.client.ProduceSync(ctx, records...).FirstErr()
}

// write is for a writer without transactions.
func (w *writer) write(ctx context.Context) error {
	records, err := w.send(ctx)
	if err == nil {
		w.ledger.commit(records)
	}
	return err
}

// begin leaves a transaction open in each partition. franz-go gives one up if it finds no coordinator,
// and its successor then aborts it.
func (w *writer) begin(ctx context.Context) error {
	return harness.WaitUntil(ctx, time.Second, func(ctx context.Context) error {
		err := w.client.BeginTransaction()
		if err == nil {
			w.open, err = w.send(ctx)
		}
		if err != nil {
			return errors.Join(err, w.connect())
		}
		return nil
	})
}

// end repeats its request until the outcome is known.
func (w *writer) end(ctx context.Context, commit bool) error {
	err := w.client.EndTransaction(ctx, kgo.TransactionEndTry(commit))
	if err != nil {
		req := &kmsg.EndTxnRequest{TransactionalID: w.id, ProducerID: w.open[0].ProducerID, ProducerEpoch: w.open[0].ProducerEpoch, Commit: commit}
		err = harness.WaitUntil(ctx, time.Second, func(ctx context.Context) error {
			resp, err := req.RequestWith(ctx, w.client)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.ErrorCode)
		})
		err = errors.Join(err, w.connect())
	}

	if err == nil && commit {
		w.ledger.commit(w.open)
	}
	return err
}

func (w *writer) transact(ctx context.Context, commit bool) error {
	if err := w.begin(ctx); err != nil {
		return err
	}
	return w.end(ctx, commit)
}

// keepWriting lets both write until stop is called, or the test ends. Every third transaction is aborted.
func (l *ledger) keepWriting(t *testing.T, plain, transactional *writer) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for round := 0; harness.Pause(ctx, 300*time.Millisecond); round++ {
			l.writing.Lock()
			limited, stop := context.WithTimeout(t.Context(), patience)
			err := errors.Join(plain.write(limited), transactional.transact(limited, round%3 != 1))
			stop()
			l.writing.Unlock()

			if err != nil && t.Context().Err() == nil {
				t.Errorf("the writers have stopped: %v", err)
				return
			}
		}
	})

	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}
