package kafkawire

// The codes of the statuses in a StreamsGroupHeartbeat response, which kmsg does not name.
const (
	StaleTopology = iota
	MissingSourceTopics
	IncorrectlyPartitionedTopics
	MissingInternalTopics
	ShutdownApplication
	AssignmentDelayed
)
