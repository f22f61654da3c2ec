package finding

// Kinds of findings about what applications do.
const (
	LimitReached     Kind = "limit-reached"
	LimitNear        Kind = "limit-near"
	TransactionStuck Kind = "transaction-stuck"
	QueueStuck       Kind = "queue-stuck"
	DeadLettersStuck Kind = "dead-letters-stuck"
	TopicDefaults    Kind = "topic-defaults"
)

var ofClients = []Description{
	{LimitReached, Clients, "A limit that clients share refuses some of them.",
		"raise that limit on all nodes, one at a time",
		"docs/reference/limits.md#limits-and-health"},
	{LimitNear, Warning, "Such a limit is near, or is lower than a topic allows.",
		"raise that limit on all nodes, one at a time",
		"docs/reference/limits.md"},
	{TransactionStuck, Clients, "A transaction is decided and does not end.",
		"bring back the leaders of its partitions; the coordinator then ends it",
		"docs/applications/transactions.md#a-consumer-waits"},
	{QueueStuck, Clients, "Share groups get no records of a partition.",
		"run lockstep verify",
		"docs/applications/queues.md#operate-them"},
	{DeadLettersStuck, Warning, "A share group's dead letters cannot be written.",
		"create or correct the topic that the group's errors.deadletterqueue.topic.name names",
		"docs/applications/dead-letters.md#when-dead-letters-are-stuck"},
	{TopicDefaults, Warning, "A default for topics is unknown, deferred or refused.",
		"start every broker, and check the defaults with kafka-configs.sh --describe --entity-type brokers --entity-default",
		"docs/operating/retention.md#defaults-for-topics"},
}
