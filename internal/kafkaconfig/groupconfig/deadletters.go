package groupconfig

import (
	"fmt"
	"strings"
)

// The configs of a share group's dead letters, from KIP-1191.
const (
	DeadLetterTopic = "errors.deadletterqueue.topic.name"
	DeadLetterCopy  = "errors.deadletterqueue.copy.record.enable"
)

// The brokers' settings for dead-letter topics.
const (
	DeadLetterPrefix     = "errors.deadletterqueue.topic.name.prefix"
	DeadLetterAutoCreate = "errors.deadletterqueue.auto.create.topics.enable"
)

const maxTopicName = 249

// readDeadLetterTopic does not look at the topic or the prefix. As in Kafka, they are checked when a dead letter is written.
func readDeadLetterTopic(name string) (string, error) {
	switch {
	case strings.HasPrefix(name, "__"):
		return "", fmt.Errorf("%s must not start with __", DeadLetterTopic)
	case len(name) > maxTopicName:
		return "", fmt.Errorf("%s must not be longer than %d characters", DeadLetterTopic, maxTopicName)
	}
	return name, nil
}
