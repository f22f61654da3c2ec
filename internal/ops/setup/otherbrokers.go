package setup

// kindNotes says what differs until a broker of this kind is exchanged.
func kindNotes(kind string) []string {
	if kind == "" {
		return nil
	}
	return []string{"The broker is not Apache Kafka. Until it is exchanged, the cluster may take no transactions: see docs/reference/brokers.md."}
}
