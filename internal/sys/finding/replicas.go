package finding

// Kinds of findings about brokers and replicas.
const (
	NoCompleteReplica    Kind = "no-complete-replica"
	BrokerDown           Kind = "broker-down"
	BrokerHangs          Kind = "broker-hangs"
	BrokerUnusable       Kind = "broker-unusable"
	BrokerStuck          Kind = "broker-stuck"
	SharedBroker         Kind = "shared-broker"
	Diverged             Kind = "diverged"
	KeyConflict          Kind = "key-conflict"
	DirectWrite          Kind = "direct-write"
	BadReplica           Kind = "bad-replica"
	Copying              Kind = "copying"
	BrokerSlow           Kind = "broker-slow"
	CatchingUp           Kind = "catching-up"
	Lagging              Kind = "lagging"
	ReplicaIncomplete    Kind = "replica-incomplete"
	PartitionsOffline    Kind = "partitions-offline"
	OneCopy              Kind = "one-copy"
	Excused              Kind = "excused"
	SingleBroker         Kind = "single-broker"
	EarlierCluster       Kind = "earlier-cluster"
	TakingOver           Kind = "taking-over"
	Unadopted            Kind = "unadopted"
	DeletedNames         Kind = "deleted-names"
	SavedRecords         Kind = "saved-records"
	RecoveredTransaction Kind = "recovered-transaction"
	ScrubOverdue         Kind = "scrub-overdue"
	SlowCopies           Kind = "slow-copies"

	TransactionsThrottled Kind = "transactions-throttled"
)

var ofReplicas = []Description{
	{NoCompleteReplica, Problem, "No running broker is known to have all of a partition.",
		"keep every disk, and start all nodes and brokers with their files",
		"docs/operating/quarantine.md"},
	{BrokerDown, Problem, "Nothing listens at a node's `broker.bootstrap_server`.",
		"start Kafka there with its files, and the node fills in what it lacks; if Kafka runs, correct that setting; if it does not start, run lockstep doctor there",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{BrokerHangs, Problem, "A broker does not respond.",
		"check that machine's load and disk, and Kafka's log; if Kafka hangs, restart it with its files",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{BrokerUnusable, Problem, "A node cannot use its broker for another reason, such as its password or certificate.",
		"read Kafka's log there, and run lockstep doctor, which checks the broker's address, password and certificates",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{BrokerStuck, Problem, "A broker responds, and its node cannot open partitions on it.",
		"read Kafka's log there, and correct what the broker refuses; if it hangs, restart it with its files",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{SharedBroker, Problem, "Two nodes have the same broker.",
		"give each node a broker of its own (broker.bootstrap_server)",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{Diverged, Problem, "Nodes have applied different entries of a Raft group.",
		"keep every disk, and start or upgrade the other voters, so that a majority decides; if none can, you must choose which node is right",
		"docs/operating/divergence.md"},
	{KeyConflict, Problem, "Brokers differ in the last values of keys.",
		"keep all brokers' files: the nodes cannot tell which is right, so you must decide",
		"docs/operating/key-conflicts.md"},
	{DirectWrite, Problem, "A broker has records that its node did not write.",
		"point every application at the nodes, and keep that broker's data",
		"docs/operating/quarantine.md"},
	{BadReplica, Problem, "A replica is quarantined, or is being rebuilt.",
		"keep that broker's data until the other replicas are known to be complete",
		"docs/operating/quarantine.md"},
	{Copying, Problem, "A node fills its broker from the others.",
		waitForIt,
		"docs/operating/sizing.md#how-long-repairs-take"},
	{BrokerSlow, Problem, "A broker does not keep up.",
		"check its disk, its CPU and Kafka's log",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{CatchingUp, Problem, "A broker has not caught up yet.",
		waitForIt + "; if it does not gain, check its disk and Kafka's log",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{Lagging, Problem, "A broker or the witness is far behind in a Raft group.",
		"stop no other node; if it does not gain, check its disk, its CPU and its network",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{ReplicaIncomplete, Problem, "A node lacks complete replicas, for whatever reason.",
		waitForIt,
		"docs/operating/monitoring.md#complete-replicas"},
	{PartitionsOffline, Problem, "Partitions have no leader that can serve them.",
		"wait with lockstep status --wait 1m; if it lasts, run lockstep doctor on each machine",
		troubleshooting},
	{OneCopy, Problem, "Acknowledged records may be on one disk only.",
		"keep every disk, and bring the other broker up to date",
		"docs/operating/witness-failures.md"},
	{Excused, Problem, "The Raft logs do not wait for a broker.",
		"bring that broker up to date: it then counts again by itself",
		"docs/operating/witness-failures.md"},
	{TransactionsThrottled, Warning, "A leader slows transactional producers, so that a follower's broker catches up.",
		"it ends by itself; if it keeps coming back, check that broker's CPU and disk, or let the producers commit less often",
		"docs/applications/transactions.md#while-a-broker-catches-up"},
	{SingleBroker, Warning, "The cluster has one broker.",
		"add a node with a broker",
		"docs/operating/add-node.md"},
	{EarlierCluster, Problem, "A broker holds topics that an earlier cluster wrote.",
		"if the nodes ran with another data_dir before, stop them all and correct data_dir; otherwise adopt the topics with lockstep adopt",
		troubleshooting + "#a-disk-or-a-data-directory-fails"},
	{TakingOver, Problem, "Clients wait until the cluster has adopted what its brokers hold.",
		"start every node with its broker, and wait; lockstep adopt lists what is left, and why",
		"docs/operating/adopt.md"},
	{Unadopted, Warning, "Topics on a broker wait for adoption, or may have been deleted.",
		"run lockstep adopt, which lists them",
		"docs/operating/adopt.md"},
	{DeletedNames, Warning, "The catalog is near its limit on the names of deleted topics.",
		"set topics.adopt to ask",
		"docs/reference/limits.md#deleted-topics"},
	{SavedRecords, Warning, "A machine has records that the cluster lacks.",
		"keep that machine's disks, and run lockstep saved there, which lists them",
		"docs/operating/saved-records.md"},
	{RecoveredTransaction, Warning, "After `lockstep recover`, a transaction's outcome differs between its partitions.",
		"tell the owners of those topics",
		"docs/applications/transactions.md#after-a-lost-majority"},
	{ScrubOverdue, Warning, "A scrub does not get through its broker's logs.",
		"raise recovery.scrub_bytes_per_second",
		"docs/operating/sizing.md"},
	{SlowCopies, Warning, "A node copies by Produce, and not as segment files.",
		"let the node write segment files",
		"docs/operating/segment-files.md"},
}
