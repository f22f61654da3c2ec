package server

import (
	"cmp"
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/kafkaconfig"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/topicsettings"
)

// topicRules is what a topic's configs require of batches. Parsing the configs takes longer than checking a small
// batch, so a connection caches the rules of the topic that it last wrote to.
type topicRules struct {
	// The cache key. Neither is ever modified.
	topic    *proxy.Topic
	defaults map[string]string

	limits        kafkawire.Limits
	logAppendTime bool // message.timestamp.type is LogAppendTime
	minInSync     int
}

// rulesOf returns the rules of a topic. Only the connection's reader calls it.
func (r *request) rulesOf(t *proxy.Topic) *topicRules {
	kept := r.c.clientState.rules
	all, _ := r.Settings.Brokers.TopicDefaults()
	if kept == nil || kept.topic != t || reflect.ValueOf(kept.defaults).Pointer() != reflect.ValueOf(all).Pointer() {
		kept = readRules(r.Settings, t)
		kept.defaults = all
		r.c.clientState.rules = kept
	}
	return kept
}

// codecs maps the values of compression.type, except "producer", to the codec and the config of its level.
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

func readRules(s *topicsettings.Effective, t *proxy.Topic) *topicRules {
	// A topic's limit of 0 is the strictest. Limits reads 0 as no limit, so it gets 1.
	limit := func(key string) int64 { return cmp.Or(s.Number(t, key), 1) }
	lim := kafkawire.Limits{
		MaxBatchBytes:        int(limit(kafkaconfig.MaxMessageBytes)),
		MaxMergedBytes:       int(min(limit(kafkaconfig.MaxMessageBytes), limit(kafkaconfig.SegmentBytes))),
		Compacted:            s.Compacts(t),
		TimestampBeforeMaxMs: limit(kafkaconfig.TimestampBeforeMaxMs),
		TimestampAfterMaxMs:  limit(kafkaconfig.TimestampAfterMaxMs),
		Repair:               true,
	}
	if c, ok := codecs[s.Get(t, kafkaconfig.CompressionType)]; ok {
		lim.Compression = kafkawire.Compression{Set: true, Codec: c.codec, Level: kafkawire.DefaultLevel}
		if c.level != "" {
			lim.Compression.Level = int(s.Number(t, c.level))
		}
	}
	return &topicRules{topic: t, limits: lim, logAppendTime: s.HasLogAppendTime(t), minInSync: int(min(s.Number(t, kafkaconfig.MinInSyncReplicas), math.MaxInt32))}
}

// limitsAt returns the limits for a batch of a partition.
func (r *topicRules) limitsAt(s *topicsettings.Effective, partition int32, nowMs int64) kafkawire.Limits {
	lim := r.limits
	lim.NowMs = nowMs
	lim.Refused = s.Brokers.RefusedCodecs()
	if !lim.Compacted && r.topic.Before != nil {
		// Brokers that still compact the topic would drop records without a key.
		config, stillInEffect := r.topic.Before(partition)
		lim.Compacted = stillInEffect && s.Compacts(&proxy.Topic{Config: config})
	}
	if r.logAppendTime {
		lim.AppendTimeMs = nowMs
	}
	return lim
}

// tooFewInSync refuses a batch with acks=all if fewer replicas are in sync than min.insync.replicas, or than all
// replicas if those are fewer, and any batch that must wait for a copy. It is checked before anything is proposed.
func (r *topicRules) tooFewInSync(partition int32) *proxy.KafkaError {
	if r.topic.Partitions[partition].AwaitsCopy {
		return proxy.Errorf(kerr.NotEnoughReplicas, "the partition is being copied to a node that has reached recovery.spool_bytes; lockstep status shows the time left")
	}
	if inSync, all := r.topic.Partitions[partition].Copies(); inSync < min(r.minInSync, all) {
		return proxy.Errorf(kerr.NotEnoughReplicas, "%d of %d replicas are in sync, min.insync.replicas is %d", inSync, all, r.minInSync)
	}
	return nil
}
