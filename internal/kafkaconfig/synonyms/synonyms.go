// Package synonyms maps topic and group configs to the broker settings that supply their defaults.
package synonyms

import (
	"math"
	"slices"
	"strconv"

	"lockstep/internal/kafkaconfig/groupconfig"
)

// brokerSetting is a broker's setting that is the default of a topic's setting.
type brokerSetting struct {
	name   string
	factor int64 // converts the value to the unit of the topic's setting; 0: same unit
}

// topicDefaults names the broker's settings behind each setting of a topic. The first one
// that is set counts (ServerTopicConfigSynonyms). A topic setting that is missing here
// has no default on the broker.
var topicDefaults = map[string][]brokerSetting{
	"cleanup.policy":                  {{name: "log.cleanup.policy"}},
	"compression.gzip.level":          {{name: "compression.gzip.level"}},
	"compression.lz4.level":           {{name: "compression.lz4.level"}},
	"compression.type":                {{name: "compression.type"}},
	ReplicationFactor:                 {{name: ReplicationFactor}}, // not a topic's setting, but a default of new topics
	"num.partitions":                  {{name: "num.partitions"}},
	GroupInitialDelay:                 {{name: GroupInitialDelay}}, // group settings are shared along with the topic defaults
	GroupConsumerHeartbeat:            {{name: GroupConsumerHeartbeat}},
	GroupConsumerInterval:             {{name: GroupConsumerInterval}},
	GroupConsumerMaxSize:              {{name: GroupConsumerMaxSize}},
	GroupConsumerSession:              {{name: GroupConsumerSession}},
	GroupMaxSession:                   {{name: GroupMaxSession}},
	GroupMaxSize:                      {{name: GroupMaxSize}},
	GroupMinSession:                   {{name: GroupMinSession}},
	OffsetsRetention:                  {{name: OffsetsRetention}},
	TransactionMaxTimeout:             {{name: TransactionMaxTimeout}},
	TransactionAbortInterval:          {{name: TransactionAbortInterval}},
	TransactionRemoveInterval:         {{name: TransactionRemoveInterval}},
	"compression.zstd.level":          {{name: "compression.zstd.level"}},
	"delete.retention.ms":             {{name: "log.cleaner.delete.retention.ms"}},
	"file.delete.delay.ms":            {{name: "log.segment.delete.delay.ms"}},
	"flush.messages":                  {{name: "log.flush.interval.messages"}},
	"flush.ms":                        {{name: "log.flush.interval.ms"}, {name: "log.flush.scheduler.interval.ms"}},
	"index.interval.bytes":            {{name: "log.index.interval.bytes"}},
	"local.retention.bytes":           {{name: "log.local.retention.bytes"}},
	"local.retention.ms":              {{name: "log.local.retention.ms"}},
	"max.compaction.lag.ms":           {{name: "log.cleaner.max.compaction.lag.ms"}},
	"max.message.bytes":               {{name: "message.max.bytes"}},
	"message.timestamp.after.max.ms":  {{name: "log.message.timestamp.after.max.ms"}},
	"message.timestamp.before.max.ms": {{name: "log.message.timestamp.before.max.ms"}},
	"message.timestamp.type":          {{name: "log.message.timestamp.type"}},
	"min.cleanable.dirty.ratio":       {{name: "log.cleaner.min.cleanable.ratio"}},
	"min.compaction.lag.ms":           {{name: "log.cleaner.min.compaction.lag.ms"}},
	"min.insync.replicas":             {{name: "min.insync.replicas"}},
	"preallocate":                     {{name: "log.preallocate"}},
	"retention.bytes":                 {{name: "log.retention.bytes"}},
	"retention.ms":                    {{name: "log.retention.ms"}, {"log.retention.minutes", minute}, {"log.retention.hours", hour}},
	RetentionCheckInterval:            {{name: RetentionCheckInterval}},
	"segment.bytes":                   {{name: "log.segment.bytes"}},
	"segment.index.bytes":             {{name: "log.index.size.max.bytes"}},
	"segment.jitter.ms":               {{name: "log.roll.jitter.ms"}, {"log.roll.jitter.hours", hour}},
	"segment.ms":                      {{name: "log.roll.ms"}, {"log.roll.hours", hour}},
	"unclean.leader.election.enable":  {{name: "unclean.leader.election.enable"}},
}

func init() {
	for _, name := range groupconfig.BrokerSettings() {
		topicDefaults[name] = []brokerSetting{{name: name}}
	}
}

// ReplicationFactor is the broker's default for new topics. It counts only if set explicitly, because Kafka's built-in 1 says
// nothing about what the operator wants.
const ReplicationFactor = "default.replication.factor"

// RetentionCheckInterval is how often a broker applies retention. In Lockstep the partitions' leaders do that instead.
const RetentionCheckInterval = "log.retention.check.interval.ms"

// OffsetsRetention is how many minutes the offsets of a consumer group without members are kept.
const OffsetsRetention = "offsets.retention.minutes"

// DeleteTopicEnable says whether clients may delete topics. If it is false on a broker or on its node, the broker's topic defaults
// have the pseudo-setting DeletionDisabled. A broker's file has that line where Lockstep's lines override the operator's ban.
const (
	DeleteTopicEnable = "delete.topic.enable"
	DeletionDisabled  = "lockstep.deletion.disabled"
)

// TransactionMaxTimeout is the largest transaction.timeout.ms of a producer.
const TransactionMaxTimeout = "transaction.max.timeout.ms"

// How often Kafka looks for transactions that have timed out, and for transactional ids that have expired.
const (
	TransactionAbortInterval  = "transaction.abort.timed.out.transaction.cleanup.interval.ms"
	TransactionRemoveInterval = "transaction.remove.expired.transaction.cleanup.interval.ms"
)

// Limits of consumer groups.
const (
	GroupInitialDelay = "group.initial.rebalance.delay.ms"
	GroupMaxSession   = "group.max.session.timeout.ms"
	GroupMaxSize      = "group.max.size"
	GroupMinSession   = "group.min.session.timeout.ms"

	GroupConsumerHeartbeat = "group.consumer.heartbeat.interval.ms"
	GroupConsumerInterval  = "group.consumer.assignment.interval.ms"
	GroupConsumerMaxSize   = "group.consumer.max.size"
	GroupConsumerSession   = "group.consumer.session.timeout.ms"
)

// In milliseconds.
const (
	minute = 60_000
	hour   = 60 * minute
)

// BrokerSettingOf returns the broker's setting that is the default of a topic's setting.
func BrokerSettingOf(topicSetting string) string {
	if settings := topicDefaults[topicSetting]; len(settings) > 0 {
		return settings[0].name
	}
	return topicSetting
}

// DefaultsOf converts a broker's settings to the defaults of topics.
func DefaultsOf(config map[string]string) map[string]string {
	out := make(map[string]string, len(topicDefaults))
	for name, settings := range topicDefaults {
		for _, s := range settings {
			if value, ok := config[s.name]; ok {
				out[name] = s.convert(value)
				break
			}
		}
	}
	return out
}

// convert returns a value in the unit of the topic's setting. A negative value means no
// limit, whatever the unit (KafkaConfig.logRetentionTimeMillis).
func (s brokerSetting) convert(value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	switch {
	case s.factor == 0 || err != nil:
		return value
	case n < 0:
		return "-1"
	case n > math.MaxInt64/s.factor:
		return strconv.FormatInt(math.MaxInt64, 10)
	}
	return strconv.FormatInt(n*s.factor, 10)
}

// IsSharedSetting reports whether all brokers of a cluster should have the same value of a
// setting, because topics, groups or transactions follow it.
func IsSharedSetting(name string) bool {
	for _, settings := range topicDefaults {
		if slices.ContainsFunc(settings, func(s brokerSetting) bool { return s.name == name }) {
			return true
		}
	}
	return false
}
