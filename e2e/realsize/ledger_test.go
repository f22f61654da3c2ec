//go:build e2e

package realsize

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

const (
	recordBytes = 1024
	batchBytes  = 64 << 10
	// values is a prime above the records of any partition, so that no two of them are equal.
	values = 16_777_213
)

// ledger is the only writer of its topics. So it knows each record's offset before it sends it,
// and derives the value from that. Millions of records are checked without a history.
type ledger struct {
	t          *testing.T
	addr       string
	topics     []string
	partitions int // of each topic
	noise      []byte
	client     *kgo.Client
	stopWriter func()

	sending sync.Mutex
	turn    int
	sent    []int64 // the next offsets, for the partitions of all topics, one after the other

	mu      sync.Mutex
	acked   []int64
	longest time.Duration
	err     error
}

func newLedger(t *testing.T, b *harness.Broker, partitions int, topics ...string) *ledger {
	for _, topic := range topics {
		b.Seed(t, harness.OldTopic{Name: topic, Partitions: int32(partitions), Start: firstOffset})
	}

	all := partitions * len(topics)
	l := &ledger{t: t, addr: b.Addr(), topics: topics, partitions: partitions,
		noise: make([]byte, values+recordBytes), sent: logStarts(all), acked: logStarts(all)}
	_, _ = rand.Read(l.noise) // never fails (crypto/rand)
	l.connect()
	return l
}

func logStarts(partitions int) []int64 {
	return slices.Repeat([]int64{firstOffset}, partitions)
}

// connect starts a new producer, as a restored topic needs.
func (l *ledger) connect() {
	l.client = newClient(l.t, l.addr, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(batchBytes),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.StopProducerOnDataLossDetected())
}

func (l *ledger) value(partition int, offset int64) []byte {
	at := (int64(partition)*1_000_003 + offset*recordBytes) % values
	return l.noise[at : at+recordBytes]
}

// send sends records to the partition whose turn it is.
func (l *ledger) send(records int) {
	l.sending.Lock()
	defer l.sending.Unlock()

	p := l.turn
	l.turn = (p + 1) % len(l.sent)

	began := time.Now()
	for range records {
		offset := l.sent[p]
		l.sent[p]++

		record := &kgo.Record{Topic: l.topics[p/l.partitions], Partition: int32(p % l.partitions), Value: l.value(p, offset)}
		l.client.Produce(l.t.Context(), record, func(r *kgo.Record, err error) {
			if err != nil {
				err = fmt.Errorf("record %d of %s/%d: %w", offset, r.Topic, r.Partition, err)
			} else if r.Offset != offset {
				err = fmt.Errorf("record %d of %s/%d was acknowledged at offset %d", offset, r.Topic, r.Partition, r.Offset)
			}
			l.acknowledged(p, time.Since(began), err)
		})
	}
}

func (l *ledger) acknowledged(partition int, after time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.acked[partition]++
	l.longest = max(l.longest, after)
	l.err = cmp.Or(l.err, err)
}

// fill writes so many bytes as fast as they are taken.
func (l *ledger) fill(size int64) {
	const records = batchBytes/recordBytes - 2 // leaves room for the headers
	for ; size > 0; size -= records * recordBytes {
		l.send(records)
	}
	l.awaitAcks()
}

// start sends so many batches ten times a second.
func (l *ledger) start(batches, records int) {
	l.stopWriter = repeat(l.t, func() {
		for range batches {
			l.send(records)
		}
	})
}

func (l *ledger) stop() {
	l.stopWriter()
	l.awaitAcks()
	l.client.Close()
}

// awaitAcks returns when all that was sent before is acknowledged.
func (l *ledger) awaitAcks() {
	l.sending.Lock()
	sent := slices.Clone(l.sent)
	l.sending.Unlock()

	await(l.t, "acknowledgements of "+l.topics[0], func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()

		must(l.t, l.err)
		for p := range sent {
			if l.acked[p] < sent[p] {
				return fmt.Errorf("partition %d is at offset %d of %d", p, l.acked[p], sent[p])
			}
		}
		return nil
	})
}

// takePause returns the longest wait for an acknowledgement since the last call.
func (l *ledger) takePause() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()

	longest := l.longest
	l.longest = 0
	return longest
}

// readBack requires each record once, at its offset, and no other. The writer has stopped.
func (l *ledger) readBack() {
	cl := newClient(l.t, l.addr, kgo.ConsumeTopics(l.topics...))
	defer cl.Close()

	ctx := limited(l.t)
	read := logStarts(len(l.sent))
	records := 0
	for !slices.Equal(read, l.sent) {
		fetches := cl.PollFetches(ctx)
		must(l.t, fetches.Err())
		records += fetches.NumRecords()

		fetches.EachPartition(func(f kgo.FetchTopicPartition) {
			p := slices.Index(l.topics, f.Topic)*l.partitions + int(f.Partition)
			if f.HighWatermark > l.sent[p] {
				l.t.Fatalf("%s/%d ends at %d, and what was sent at %d", f.Topic, f.Partition, f.HighWatermark, l.sent[p])
			}

			for _, r := range f.Records {
				if r.Offset != read[p] || !bytes.Equal(r.Value, l.value(p, r.Offset)) {
					l.t.Fatalf("%s/%d has another record at offset %d than was sent for %d", f.Topic, f.Partition, r.Offset, read[p])
				}
				read[p]++
			}
		})
	}
	l.t.Logf("%v: %d records, each once", l.topics, records)
}
