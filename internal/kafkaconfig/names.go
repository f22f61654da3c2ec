package kafkaconfig

// The configs of topics on which a node acts, named as in Kafka's TopicConfig.
const (
	CleanupPolicy            = "cleanup.policy"
	CompressionType          = "compression.type"
	DeadLetterEnable         = "errors.deadletterqueue.group.enable"
	DeleteRetentionMs        = "delete.retention.ms"
	MaxCompactionLagMs       = "max.compaction.lag.ms"
	MaxMessageBytes          = "max.message.bytes"
	MinCompactionLagMs       = "min.compaction.lag.ms"
	MinInSyncReplicas        = "min.insync.replicas"
	RetentionBytes           = "retention.bytes"
	RetentionMs              = "retention.ms"
	SegmentBytes             = "segment.bytes"
	SegmentMs                = "segment.ms"
	TimestampAfterMaxMs      = "message.timestamp.after.max.ms"
	TimestampBeforeMaxMs     = "message.timestamp.before.max.ms"
	TimestampDifferenceMaxMs = "message.timestamp.difference.max.ms" // both limits in one, up to Kafka 3.9
	TimestampType            = "message.timestamp.type"
)
