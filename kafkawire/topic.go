package kafkawire

import "strings"

// ScratchTopic is the topic with which each node examines its broker. Clients can neither
// create nor see topics whose names start with it.
const ScratchTopic = "lockstep-scratch"

// IsScratchTopic reports whether a name is reserved for such topics.
func IsScratchTopic(name string) bool { return strings.HasPrefix(name, ScratchTopic) }

// FoldTopicName maps names that are the same to Kafka to one name (Topic.unifyCollisionChars).
func FoldTopicName(name string) string { return strings.ReplaceAll(name, ".", "_") }
