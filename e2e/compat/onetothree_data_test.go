//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const oldRecordBytes = 4 << 10

// oldTopic is a topic that the broker has before the move, and nobody writes to during it.
type oldTopic struct {
	name       string
	partitions int32
	percent    int // of the data
	config     map[string]string
}

var oldTopics = []oldTopic{
	{"plain", 6, 60, map[string]string{"retention.ms": "2592000000", "max.message.bytes": "2000000"}},
	{"compacted", 3, 20, map[string]string{"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01"}},
	{"transactional", 3, 20, nil},
	{"empty", 12, 0, map[string]string{"cleanup.policy": "compact"}},
}

// createAlone creates a topic on a single broker.
func createAlone(t *testing.T, addr, name string, partitions int32, config map[string]string) {
	t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}
	for key, value := range config {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](t.Context(), addr,
		&kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}})
	check(t, err)
	check(t, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

// fill writes the topic's share of so many MiB, and a quarter more that nobody should read:
// every fifth round is aborted, or overwritten by the next. It returns the number of keys.
func (o oldTopic) fill(ctx context.Context, addr string, mib int) (keys int, err error) {
	const round = 128
	opts := append(harness.ClientOpts([]string{addr}), kgo.DefaultProduceTopic(o.name), kgo.ProducerBatchCompression(kgo.NoCompression()))
	transactional := o.name == "transactional"
	if transactional {
		opts = append(opts, kgo.TransactionalID("earlier"))
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	random := rand.NewChaCha8([32]byte{})
	for n := 0; err == nil && keys*oldRecordBytes < mib<<20/100*o.percent; n++ {
		kept := o.name == "plain" || n%5 != 1
		records := make([]*kgo.Record, round)
		for i := range records {
			records[i] = &kgo.Record{Key: []byte(strconv.Itoa(keys + i)), Value: make([]byte, oldRecordBytes)}
			_, _ = random.Read(records[i].Value) // never fails
		}
		if transactional {
			err = cl.BeginTransaction()
		}
		err = errors.Join(err, cl.ProduceSync(ctx, records...).FirstErr())
		if transactional {
			err = errors.Join(err, cl.EndTransaction(ctx, kgo.TransactionEndTry(kept)))
		}
		if kept {
			keys += round
		}
	}
	return keys, err
}

// scanTopic gives see what read_committed shows of a topic now, from each partition's leader.
func scanTopic(ctx context.Context, addr, topic string, see func(*kgo.Record)) (partitions int32, err error) {
	md, err := harness.Metadata(ctx, addr, topic)
	if err != nil {
		return 0, err
	}
	for _, p := range md.Topics[0].Partitions {
		err = fmt.Errorf("%s/%d has no leader", topic, p.Partition)
		for _, b := range md.Brokers {
			if b.NodeID == p.Leader {
				err = scanPartition(ctx, fmt.Sprintf("%s:%d", b.Host, b.Port), topic, p.Partition, see)
			}
		}
		if err != nil {
			return 0, err
		}
	}
	return int32(len(md.Topics[0].Partitions)), nil
}

func scanPartition(ctx context.Context, addr, topic string, partition int32, see func(*kgo.Record)) error {
	conn := &harness.KeptConn{Addr: addr}
	defer conn.Close()
	for next, end := int64(0), int64(-1); end < 0 || next < end; {
		got, err := fetchCommitted(ctx, conn, topic, partition, next)
		if err != nil {
			return err
		}
		opts := kgo.ProcessFetchPartitionOpts{Partition: partition, Offset: next, IsolationLevel: kgo.ReadCommitted()}
		var shown kgo.FetchPartition
		if shown, next = kgo.ProcessFetchPartition(opts, got, kgo.DefaultDecompressor(), nil); shown.Err != nil {
			return fmt.Errorf("read %s/%d from %s: %w", topic, partition, addr, shown.Err)
		}
		shown.EachRecord(see)
		if end < 0 {
			end = got.LastStableOffset
		}
	}
	return nil
}

// storedRecord is where a record stands, and what it is.
type storedRecord struct {
	partition  int32
	offset, ms int64
	sum        uint32
}

// read returns the last record of each key, if the topic has its partitions and configs. Only a
// compacted topic may show a key twice.
func (o oldTopic) read(ctx context.Context, addr string) (map[string]storedRecord, error) {
	last, count := map[string]storedRecord{}, 0
	partitions, err := scanTopic(ctx, addr, o.name, func(r *kgo.Record) {
		last[string(r.Key)] = storedRecord{r.Partition, r.Offset, r.Timestamp.UnixMilli(), crc32.ChecksumIEEE(r.Value)}
		count++
	})
	if err != nil {
		return nil, err
	}
	if partitions != o.partitions || count != len(last) && o.name != "compacted" {
		return nil, fmt.Errorf("%s has %d partitions, want %d, and %d records with %d keys", o.name, partitions, o.partitions, count, len(last))
	}
	for key, want := range o.config {
		if got, err := compatTopicConfig(ctx, addr, o.name, key); err != nil || got != want {
			return nil, errors.Join(err, fmt.Errorf("%s has %s=%s, want %s", o.name, key, got, want))
		}
	}
	return last, nil
}

// judgeOldData wants from the two other machines what the first one had.
func (m *moveRun) judgeOldData() {
	for _, o := range oldTopics {
		var now map[string]storedRecord
		m.await(o.name, func(ctx context.Context) (err error) {
			now, err = o.read(ctx, survivor)
			return err
		})
		if !maps.Equal(now, m.old[o.name]) {
			m.t.Errorf("%s had %d keys and has %d, or their records differ", o.name, len(m.old[o.name]), len(now))
		}
	}
}
