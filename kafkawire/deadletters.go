package kafkawire

// DeadLetterLevel is the feature level from which share groups have dead-letter topics. Kafka calls that share.version 2.
const DeadLetterLevel = 11
