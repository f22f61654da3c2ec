package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/stall"
	"lockstep/kafkawire"
)

// A node keeps small tables on its broker, where they outlive data_dir. Each is a compacted scratch topic with one partition.

// maxTableBatch bounds the decompressed size of a batch. It is far above what a node writes.
const maxTableBatch = 64 << 20

// LogReader reads a broker's topics.
type LogReader interface {
	Topic(ctx context.Context, name string) (TopicInfo, error)
	LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error)
	Batches(ctx context.Context, topic string, partition int32, from, to int64, fn func(batch []byte) error) error
}

// LastValues returns the last value of each key in partition 0 of a topic. A topic that does not exist has none.
func LastValues(ctx context.Context, b LogReader, topic string) (map[string][]byte, error) {
	values := make(map[string][]byte)
	_, err := b.Topic(ctx, topic)
	if errors.Is(err, ErrNoTopic) {
		return values, nil
	}
	if err != nil {
		return nil, err
	}
	start, end, err := b.LogEnd(ctx, topic, 0)
	if err != nil || start >= end {
		return values, err
	}

	err = b.Batches(ctx, topic, 0, start, end, func(raw []byte) error {
		batch, _, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return err
		}
		stall.Progress(ctx) // the log is long if the broker's cleaner has stopped
		return kafkawire.VisitRecords(batch, maxTableBatch, func(r kafkawire.Record) bool {
			if r.Value == nil {
				delete(values, string(r.Key))
			} else {
				values[string(r.Key)] = slices.Clone(r.Value)
			}
			return true
		})
	})
	return values, err
}

// ReadTable is LastValues, and waits for a broker that is still opening the log.
func (a *Admin) ReadTable(ctx context.Context, topic string) (values map[string][]byte, err error) {
	log := struct {
		*Admin
		*Reader
	}{a, NewReader(a.cfg)}
	defer func() { err = errors.Join(err, log.Reader.Close()) }()

	err = await(ctx, func() (bool, error) {
		values, err = LastValues(ctx, log, topic)
		return err == nil, err
	})
	if err != nil {
		return nil, fmt.Errorf("read topic %s: %w", topic, err)
	}
	return values, nil
}

// tableConfig lets compaction begin early, because a reader reads the whole log.
var tableConfig = map[string]string{
	kafkaconfig.CleanupPolicy:      "compact",
	kafkaconfig.MinCompactionLagMs: "0",
	kafkaconfig.SegmentBytes:       "33554432",
	kafkaconfig.SegmentMs:          "86400000",
}

// rowsPerBatch keeps a batch far below the size of a segment.
const rowsPerBatch = 500

// WriteTable sets the values of some keys, and deletes those whose value is nil. It creates the topic if necessary.
func (a *Admin) WriteTable(ctx context.Context, topic string, values map[string][]byte) error {
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(values)), rowsPerBatch) {
		var records []kafkawire.Record
		for _, key := range keys {
			records = append(records, kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: kafkawire.KeyValuePayload([]byte(key), values[key])})
		}
		if err := a.appendRows(ctx, topic, records); err != nil {
			return fmt.Errorf("write to topic %s: %w", topic, err)
		}
	}
	return nil
}

// appendRows looks the topic up first, because some brokers create a topic that is written to, with their own defaults.
func (a *Admin) appendRows(ctx context.Context, topic string, records []kafkawire.Record) error {
	_, err := a.Topic(ctx, topic)
	if errors.Is(err, ErrNoTopic) {
		_, err = a.CreateTopic(ctx, topic, 1, tableConfig)
	}
	if err != nil {
		return err
	}

	req, err := plainProduce(topic, records)
	if err != nil {
		return err
	}
	resp, err := req.RequestWith(ctx, a.caller)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return fmt.Errorf("%w: Produce without the partition", ErrMalformed)
	}
	p := resp.Topics[0].Partitions[0]
	return codeError(p.ErrorCode, p.ErrorMessage)
}

// plainProduce returns the request that appends records to partition 0, without a producer id.
func plainProduce(topic string, records []kafkawire.Record) (*kmsg.ProduceRequest, error) {
	batch, err := kafkawire.AppendBatch(nil, 0, records, -1, -1, -1)
	if err != nil {
		return nil, err
	}

	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = int32(produceTimeout / time.Millisecond)
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	return req, nil
}
