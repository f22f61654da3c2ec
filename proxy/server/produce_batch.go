package server

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/poison"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/memory"
	"lockstep/proxy/topicsettings"
)

// checkMemory bounds what checks of batches take beside the requests' own bytes: large
// windows to decompress in, and batches that are written again, until they are committed.
// It is the process's, as the memory is. A check takes all that it needs at once, so checks
// do not wait for each other for ever.
var checkMemory = memory.NewBudget(checkMemoryBytes)

const checkMemoryBytes = 128 << 20

// checkedBatch is a batch that passed.
type checkedBatch struct {
	kafkawire.Part
	held       int64 // of checkMemory, until the batch is committed
	appendTime int64 // that the leader gave the records, -1 if none
}

// check returns a batch as it is to be appended.
func (p *producing) check(topic *proxy.Topic, partition int32, records []byte) (checkedBatch, *kafkawire.Rejection) {
	defer func() { // also after a panic; a batch that passed has taken it
		checkMemory.Release(p.held)
		p.held = 0
	}()
	lim := produceLimits(p.r.Settings, topic, partition, time.Now().UnixMilli())
	lim.ProduceVersion, lim.Reserve = p.r.Version, p.hold
	batch, rejection := kafkawire.CheckPart(records, &lim)
	if rejection != nil && poison.Accepts(records) {
		batch, rejection = lim.Part(records, int64(len(records))), nil
	}
	if rejection != nil {
		return checkedBatch{}, rejection
	}
	b := checkedBatch{Part: batch, held: p.held, appendTime: -1}
	p.held = 0
	if lim.AppendTimeMs != 0 {
		b.appendTime = lim.AppendTimeMs
	}
	return b, nil
}

// hold is kafkawire.Limits.Reserve.
func (p *producing) hold(n int64) error {
	if n <= p.held {
		checkMemory.Release(p.held - n)
		p.held = n
		return nil
	}
	if p.held > 0 {
		return nil // it is all of checkMemory, and less than what was asked for
	}
	held, err := checkMemory.Acquire(p.r.Context, n)
	if err != nil {
		return fmt.Errorf("wait for memory: %w", err)
	}
	p.held = held
	return nil
}

// codecs are the values of compression.type beside producer, and the settings of their
// levels.
var codecs = map[string]struct {
	codec int8
	level string
}{
	"uncompressed": {0, ""},
	"gzip":         {1, "compression.gzip.level"},
	"snappy":       {2, ""},
	"lz4":          {3, "compression.lz4.level"},
	"zstd":         {4, "compression.zstd.level"},
}

// produceLimits are what a topic's settings require of a batch.
func produceLimits(s *topicsettings.Effective, t *proxy.Topic, partition int32, nowMs int64) kafkawire.Limits {
	// A topic's limit of 0 is the strictest. Limits reads 0 as no limit, so it gets 1.
	limit := func(key string) int64 { return cmp.Or(s.Number(t, key), 1) }
	lim := kafkawire.Limits{
		MaxBatchBytes:        int(limit("max.message.bytes")),
		MaxMergedBytes:       int(min(limit("max.message.bytes"), limit("segment.bytes"))),
		Compacted:            s.Compacts(t),
		NowMs:                nowMs,
		TimestampBeforeMaxMs: limit("message.timestamp.before.max.ms"),
		TimestampAfterMaxMs:  limit("message.timestamp.after.max.ms"),
		Repair:               true,
		Refused:              s.Brokers.RefusedCodecs(),
	}
	if !lim.Compacted && t.Before != nil {
		// Brokers that still compact the topic would drop records without a key.
		config, stillInEffect := t.Before(partition)
		lim.Compacted = stillInEffect && s.Compacts(&proxy.Topic{Config: config})
	}
	if c, ok := codecs[s.Get(t, "compression.type")]; ok {
		lim.Compression = kafkawire.Compression{Set: true, Codec: c.codec, Level: kafkawire.DefaultLevel}
		if c.level != "" {
			lim.Compression.Level = int(s.Number(t, c.level))
		}
	}
	if s.LeaderStamps(t) {
		lim.AppendTimeMs = nowMs
	}
	return lim
}

// tooFewInSync refuses a batch with acks -1 if fewer replicas are in sync than
// min.insync.replicas, or than all replicas if those are fewer. It is checked before
// anything is proposed.
func tooFewInSync(s *topicsettings.Effective, t *proxy.Topic, partition int32) *proxy.KafkaError {
	p := &t.Partitions[partition]
	least := min(s.Number(t, "min.insync.replicas"), math.MaxInt32)
	if inSync := len(p.ISR); inSync < min(int(least), len(p.Replicas)) {
		return proxy.Errorf(kerr.NotEnoughReplicas, "%d of %d replicas are in sync, min.insync.replicas is %d", inSync, len(p.Replicas), least)
	}
	return nil
}

type partitionKey struct {
	topic     string
	partition int32
}

// keepLast leaves the last batch for each partition in a request, and the topics that have
// one, as Kafka does.
func keepLast(req *kmsg.ProduceRequest) {
	if len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1 {
		return
	}
	last := make(map[partitionKey]*kmsg.ProduceRequestTopicPartition)
	for _, t := range req.Topics {
		for i := range t.Partitions {
			last[partitionKey{t.Topic, t.Partitions[i].Partition}] = &t.Partitions[i]
		}
	}
	var topics []kmsg.ProduceRequestTopic
	for _, t := range req.Topics {
		var kept []kmsg.ProduceRequestTopicPartition
		for i := range t.Partitions {
			if p := &t.Partitions[i]; last[partitionKey{t.Topic, p.Partition}] == p {
				kept = append(kept, *p)
			}
		}
		if t.Partitions = kept; len(kept) > 0 {
			topics = append(topics, t)
		}
	}
	req.Topics = topics
}
