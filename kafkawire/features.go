package kafkawire

// ServedFeatures returns the highest level of each feature that a node finalizes in ApiVersions (KIP-584). metadata.version is
// not among them, because a node passes on that of the brokers.
func ServedFeatures() map[string]int16 {
	return map[string]int16{"group.version": 1, "share.version": 2, "streams.version": 1, "transaction.version": 2}
}
