package export

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
)

const (
	bufferedBytes   = 32 << 20
	bufferedRecords = 100_000
	deliveryTimeout = 2 * time.Minute
	adminTimeout    = time.Minute
	// defaultBatchBytes is Kafka's limit, which applies if a topic's own cannot be read.
	defaultBatchBytes = 1_000_012
)

// carriedConfigs are the configs that a new topic gets. Every Kafka knows them, and they decide which records it takes.
var carriedConfigs = []string{kafkaconfig.CleanupPolicy, kafkaconfig.MaxMessageBytes}

// fixedConfigs keep the records' timestamps, and keep old records from expiring as they arrive.
var fixedConfigs = []kmsg.CreateTopicsRequestTopicConfig{{Name: kafkaconfig.TimestampType, Value: new("CreateTime")},
	{Name: kafkaconfig.RetentionMs, Value: new("-1")}, {Name: kafkaconfig.RetentionBytes, Value: new("-1")}}

// Kafka is a Sink that produces each record to the same topic and partition of another cluster, with its timestamp. It creates the
// topics that are missing.
type Kafka struct {
	client     *kgo.Client
	mayAppend  bool
	batchBytes sync.Map // int32 by topic
	failure    atomic.Pointer[error]
}

// NewKafka takes the client's options for its connections. Unless mayAppend is set, it refuses a topic that has records.
func NewKafka(connection []kgo.Opt, mayAppend bool) (k *Kafka, err error) {
	k = &Kafka{mayAppend: mayAppend}
	k.client, err = kgo.NewClient(append([]kgo.Opt{kgo.ClientID("lockstep-export"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MaxBufferedBytes(bufferedBytes), kgo.MaxBufferedRecords(bufferedRecords), kgo.RecordDeliveryTimeout(deliveryTimeout),
		kgo.ProducerBatchCompression(kgo.Lz4Compression()), kgo.ProducerBatchMaxBytesFn(k.maxBatchBytes), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.UnknownTopicRetries(-1)}, connection...)...)
	return k, err
}

func (k *Kafka) maxBatchBytes(topic string) int32 {
	if limit, known := k.batchBytes.Load(topic); known {
		return limit.(int32)
	}
	return defaultBatchBytes
}

// Close ends the client's connections.
func (k *Kafka) Close() { k.client.Close() }

// Begin implements Sink.
func (k *Kafka) Begin(ctx context.Context, topics []Topic) error {
	for _, t := range topics {
		if err := k.prepare(ctx, t); err != nil {
			return fmt.Errorf("nothing was produced: topic %s: %w", t.Name, err)
		}
	}
	return nil
}

func (k *Kafka) prepare(ctx context.Context, t Topic) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()

	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &t.Name}}}
	resp, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return fmt.Errorf("ask the destination: %w; check --bootstrap-server and --command-config", err)
	}
	if len(resp.Topics) != 1 {
		return errors.New("the destination does not describe it")
	}

	existing := resp.Topics[0]
	switch err := kerr.ErrorForCode(existing.ErrorCode); {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return k.create(ctx, t)
	case err != nil:
		return err
	case len(existing.Partitions) < int(t.Partitions):
		return fmt.Errorf("it has %d partitions at the destination, and needs %d: add partitions there", len(existing.Partitions), t.Partitions)
	}
	if err := k.checkConfigs(ctx, t.Name); err != nil || k.mayAppend {
		return err
	}
	return k.checkEmpty(ctx, t.Name, int32(len(existing.Partitions)))
}

func (k *Kafka) create(ctx context.Context, t Topic) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: t.Partitions, ReplicationFactor: -1, Configs: slices.Clone(fixedConfigs)}
	for _, name := range carriedConfigs {
		if value, set := t.Config[name]; set {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
	}
	k.noteBatchLimit(t.Name, t.Config[kafkaconfig.MaxMessageBytes])

	req := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: int32(adminTimeout.Milliseconds())}
	resp, err := req.RequestWith(ctx, k.client)
	for i := 0; err == nil && i < len(resp.Topics); i++ {
		err = kerr.ErrorForCode(resp.Topics[i].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("create it at the destination: %w; create it yourself, with %d partitions", err, t.Partitions)
	}
	return nil
}

// noteBatchLimit keeps the limit within what the client accepts.
func (k *Kafka) noteBatchLimit(topic, maxMessageBytes string) {
	if limit, err := strconv.ParseInt(maxMessageBytes, 10, 32); err == nil {
		k.batchBytes.Store(topic, int32(min(max(limit, 512), bufferedBytes)))
	}
}

// checkConfigs refuses a topic that would replace the timestamps. A client that may not read the configs may still produce.
func (k *Kafka) checkConfigs(ctx context.Context, topic string) error {
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}}
	resp, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return fmt.Errorf("read its configs at the destination: %w", err)
	}

	for _, resource := range resp.Resources {
		for _, c := range resource.Configs {
			switch {
			case c.Value == nil:
			case c.Name == kafkaconfig.MaxMessageBytes:
				k.noteBatchLimit(topic, *c.Value)
			case c.Name == kafkaconfig.TimestampType && *c.Value == "LogAppendTime":
				return errors.New("the destination would replace the records' timestamps: set message.timestamp.type=CreateTime there")
			}
		}
	}
	return nil
}

func (k *Kafka) checkEmpty(ctx context.Context, topic string, partitions int32) error {
	const (
		latest   = -1
		earliest = -2
	)
	ends, err := k.sumOfOffsets(ctx, topic, partitions, latest)
	if err != nil {
		return err
	}
	starts, err := k.sumOfOffsets(ctx, topic, partitions, earliest)
	if err == nil && ends > starts {
		return fmt.Errorf("it has %d offsets at the destination already, perhaps from an interrupted export: --append adds all records after them", ends-starts)
	}
	return err
}

func (k *Kafka) sumOfOffsets(ctx context.Context, topic string, partitions int32, timestamp int64) (sum int64, _ error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for n := range partitions {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = n
		p.Timestamp = timestamp
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}

	resp, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return 0, fmt.Errorf("read its offsets at the destination: %w", err)
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return 0, fmt.Errorf("read the offsets of partition %d at the destination: %w", p.Partition, err)
			}
			sum += p.Offset
		}
	}
	return sum, nil
}

// Write implements Sink. It waits while the client's buffer is full.
func (k *Kafka) Write(ctx context.Context, r *Record) error {
	record := &kgo.Record{Topic: r.Topic, Partition: r.Partition, Key: r.Key, Value: r.Value, Headers: r.appendHeaders(nil),
		Timestamp: time.UnixMilli(r.TimestampMs)}
	k.client.Produce(ctx, record, k.noteOutcome)
	return k.firstFailure()
}

func (k *Kafka) noteOutcome(r *kgo.Record, err error) {
	if err == nil {
		return
	}
	next := "it keeps the records that it has taken"
	if errors.Is(err, kerr.MessageTooLarge) {
		next += "; the topic needs a larger max.message.bytes there"
	}
	k.failure.CompareAndSwap(nil, new(fmt.Errorf("the destination has not taken a record of %s/%d: %w; %s", r.Topic, r.Partition, err, next)))
}

func (k *Kafka) firstFailure() error {
	if err := k.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// End implements Sink.
func (k *Kafka) End(ctx context.Context) error {
	if err := k.client.Flush(ctx); err != nil {
		return err
	}
	return k.firstFailure()
}
