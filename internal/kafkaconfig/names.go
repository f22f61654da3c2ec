package kafkaconfig

// The configs of topics on which a node acts, named as in Kafka's TopicConfig.
const (
	CleanupPolicy            = "cleanup.policy"
	CompressionType          = "compression.type"
	DeadLetterEnable         = "errors.deadletterqueue.group.enable"
	DeleteRetentionMs        = "delete.retention.ms"
	FileDeleteDelayMs        = "file.delete.delay.ms"
	IndexIntervalBytes       = "index.interval.bytes"
	MaxCompactionLagMs       = "max.compaction.lag.ms"
	MaxMessageBytes          = "max.message.bytes"
	MinCompactionLagMs       = "min.compaction.lag.ms"
	MinInSyncReplicas        = "min.insync.replicas"
	RetentionBytes           = "retention.bytes"
	RetentionMs              = "retention.ms"
	SegmentBytes             = "segment.bytes"
	SegmentIndexBytes        = "segment.index.bytes"
	SegmentMs                = "segment.ms"
	TimestampAfterMaxMs      = "message.timestamp.after.max.ms"
	TimestampBeforeMaxMs     = "message.timestamp.before.max.ms"
	TimestampDifferenceMaxMs = "message.timestamp.difference.max.ms" // both limits in one, up to Kafka 3.9
	TimestampType            = "message.timestamp.type"
)

// The other configs of topics that Kafka 4 has dropped.
const (
	DownConversion = "message.downconversion.enable"
	FormatVersion  = "message.format.version"
)

// InheritedPolicy is a key among a topic's configs that no client sees. It has the cleanup.policy which an adoption or a
// restore took from the default and made the topic's own, because its logs have gaps.
const InheritedPolicy = "lockstep.inherited.cleanup.policy"
