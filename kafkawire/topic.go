package kafkawire

import "strings"

// ScratchTopic is the topic with which each node tests how its broker behaves. Clients can neither create nor see
// topics whose names start with it.
const ScratchTopic = "lockstep-scratch"

// ApplierTransactionalID is the transactional id in a node's Produce requests to its broker. The
// broker only checks that the node may write with it.
const ApplierTransactionalID = "lockstep-applier"

// IsScratchTopic reports whether a name is reserved for such topics.
func IsScratchTopic(name string) bool { return strings.HasPrefix(name, ScratchTopic) }

// IsInternalTopic reports whether a topic belongs to a broker or its node alone. Such
// topics are not replicated, and clients do not see them.
func IsInternalTopic(name string) bool {
	return IsScratchTopic(name) || name == "__consumer_offsets" || name == "__transaction_state" || name == "__share_group_state" || name == "__cluster_metadata"
}

// FoldTopicName maps names that are the same to Kafka to one name (Topic.unifyCollisionChars).
func FoldTopicName(name string) string { return strings.ReplaceAll(name, ".", "_") }

const (
	maxTopicName   = 249 // Topic.MAX_NAME_LENGTH
	topicNameChars = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"
)

// TopicNameProblem says what is wrong with a topic's name by Kafka's rules
// (org.apache.kafka.common.internals.Topic), "" if nothing.
func TopicNameProblem(name string) string {
	switch {
	case name == "":
		return "the topic name is empty"
	case name == "." || name == "..":
		return "the topic name cannot be \".\" or \"..\""
	case len(name) > maxTopicName:
		return "the topic name is longer than 249 characters"
	case strings.Trim(name, topicNameChars) != "":
		return "the topic name has a character other than ASCII letters, digits, '.', '_' and '-'"
	}
	return ""
}
