package finding

// Kinds of findings about what applications do.
const (
	LimitReached     Kind = "limit-reached"
	LimitNear        Kind = "limit-near"
	TransactionStuck Kind = "transaction-stuck"
	QueueStuck       Kind = "queue-stuck"
	DeadLettersStuck Kind = "dead-letters-stuck"
	TopicDefaults    Kind = "topic-defaults"
	TopicChangeWaits Kind = "topic-change-waits"
)

var ofClients = []Description{
	{LimitReached, Clients, "A limit that all clients share has been reached, so some requests are refused.",
		"raise that limit on all nodes, one at a time",
		"docs/reference/limits.md#limits-and-health"},
	{LimitNear, Warning, "A limit that all clients share is nearly reached, or is lower than a topic's config allows.",
		"raise that limit on all nodes, one at a time",
		"docs/reference/limits.md"},
	{TransactionStuck, Clients, "A transaction's commit or abort has been decided, but does not complete.",
		"bring back the leaders of its partitions; the coordinator then completes the transaction",
		"docs/applications/transactions.md#a-consumer-waits"},
	{QueueStuck, Clients, "Share groups receive no records from a partition.",
		"run lockstep verify",
		"docs/applications/queues.md#operate-them"},
	{DeadLettersStuck, Warning, "A share group's dead letters cannot be written.",
		"create or correct the topic named in the group's errors.deadletterqueue.topic.name",
		"docs/applications/queues.md#when-dead-letters-are-stuck"},
	{TopicDefaults, Warning, "A default topic config is unknown, waits for more brokers to report it, or is refused by a broker.",
		"start every broker, and check the defaults with kafka-configs.sh --describe --entity-type brokers --entity-default",
		"docs/operating/retention.md#defaults-for-topics"},
	{TopicChangeWaits, Clients, "The creation, change or deletion of a topic waits for other nodes to confirm it.",
		"start the nodes that are down, and resolve the other findings about the nodes that have not confirmed it",
		"docs/operating/quarantine.md#a-topic-change-waits"},
}
