package finding

// Kinds of findings about brokers and replicas.
const (
	NoCompleteReplica    Kind = "no-complete-replica"
	BrokerDown           Kind = "broker-down"
	BrokerHangs          Kind = "broker-hangs"
	BrokerUnusable       Kind = "broker-unusable"
	BrokerStuck          Kind = "broker-stuck"
	BatchRefused         Kind = "batch-refused"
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
	{NoCompleteReplica, Problem, "No running broker is known to have a complete replica of a partition.",
		"keep every disk, and start all nodes and brokers with their files",
		"docs/operating/quarantine.md"},
	{BrokerDown, Problem, "Nothing listens at a node's `broker.bootstrap_server`.",
		"start Kafka there with its files, and the node writes the missing records; if Kafka is already running or does not start, run sudo lockstep doctor on that machine, which checks its server.properties and broker.bootstrap_server",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{BrokerHangs, Problem, "A broker does not respond.",
		"check that machine's load and disk, and Kafka's log; if Kafka hangs, restart it with its files",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{BrokerUnusable, Problem, "A node cannot use its broker, for example because of a wrong password or certificate.",
		"read Kafka's log on that machine, and run lockstep doctor, which checks the broker's address, password and certificates",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{BrokerStuck, Problem, "A broker responds, but its node cannot open partitions on it.",
		"read Kafka's log on that machine, and fix the error that the broker reports; if the broker hangs, restart it with its files",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{BatchRefused, Problem, "Brokers refuse a batch that may have been acknowledged. The Raft logs keep it, and its partition waits.",
		"find the cause in Kafka's log on those machines, and remove it on every broker; the nodes try again every 5 s",
		"docs/operating/quarantine.md#a-batch-that-every-broker-refuses"},
	{SharedBroker, Problem, "Two nodes are configured with the same broker.",
		"give each node a broker of its own (broker.bootstrap_server)",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{Diverged, Problem, "The nodes' state machines differ, because they have applied different entries of a Raft group.",
		"keep every disk, and start or upgrade the other voters, so that a majority decides; if no majority can, you must choose which node is right",
		"docs/operating/quarantine.md#diverged-nodes"},
	{KeyConflict, Problem, "The replicas of a compacted partition disagree on the latest values of some keys.",
		"keep all brokers' files: the nodes cannot tell which is right, so you must decide",
		"docs/operating/quarantine.md#key-conflicts"},
	{DirectWrite, Problem, "A broker has records that its node did not write.",
		"point every application at the nodes, and keep that broker's data",
		"docs/operating/quarantine.md"},
	{BadReplica, Problem, "A replica is quarantined, or is being rebuilt.",
		"keep that broker's data until the other replicas are known to be complete",
		"docs/operating/quarantine.md"},
	{Copying, Problem, "A node is copying partitions to its broker from the other brokers.",
		waitForCatchUp,
		"docs/operating/sizing.md#how-long-repairs-take"},
	{BrokerSlow, Problem, "A broker cannot keep up with the writes.",
		"check its disk, its CPU and Kafka's log",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{CatchingUp, Problem, "A broker has not caught up yet.",
		waitForCatchUp + "; if the lag does not shrink, check the broker's disk and Kafka's log",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{Lagging, Problem, "A broker or the witness is far behind in a Raft group.",
		"do not stop another node; if the lag does not shrink, check that machine's disk, CPU and network",
		troubleshooting + "#a-broker-is-down-or-slow"},
	{ReplicaIncomplete, Problem, "Some of a node's replicas are not complete. Another finding usually names the cause.",
		waitForCatchUp,
		"docs/operating/monitoring.md#complete-replicas"},
	{PartitionsOffline, Problem, "Partitions have no leader that can serve them.",
		"wait with lockstep status --wait 1m; if the problem persists, run lockstep doctor on each machine",
		troubleshooting},
	{OneCopy, Problem, "Acknowledged records may be on one disk only.",
		"keep every disk, and bring the other broker up to date",
		"docs/start/witness.md#failures-with-a-witness"},
	{Excused, Problem, "A node is excused: the Raft logs no longer keep records for its broker.",
		"bring that broker up to date; its replicas then count again automatically",
		"docs/start/witness.md#failures-with-a-witness"},
	{TransactionsThrottled, Warning, "A leader is throttling transactional producers, so that a follower's broker can catch up.",
		"the throttling ends by itself; if it keeps coming back, check that broker's CPU and disk, or let the producers commit less often",
		"docs/applications/transactions.md#while-a-broker-catches-up"},
	{SingleBroker, Warning, "The cluster has only one broker.",
		"add a node with a broker",
		"docs/operating/add-node.md"},
	{EarlierCluster, Problem, "A broker holds topics that an earlier cluster wrote.",
		"if the nodes ran with another data_dir before, stop them all and correct data_dir; otherwise adopt the topics with lockstep adopt",
		troubleshooting + "#a-disk-or-a-data-directory-fails"},
	{TakingOver, Problem, "Clients have to wait until the cluster has adopted the existing topics of its brokers.",
		"start every node with its broker, and wait; lockstep adopt lists what is left, and why",
		"docs/operating/adopt.md"},
	{Unadopted, Warning, "Topics on a broker wait for adoption, or may have been deleted.",
		"run lockstep adopt, which lists them",
		"docs/operating/adopt.md"},
	{DeletedNames, Warning, "The catalog has nearly reached its limit on the number of deleted topics whose names it remembers.",
		"set topics.adopt to ask",
		"docs/reference/limits.md#deleted-topics"},
	{SavedRecords, Warning, "A machine has records that are not in the cluster.",
		"keep that machine's disks, and run lockstep saved on it to list the records",
		"docs/operating/saved-records.md"},
	{RecoveredTransaction, Warning, "After `lockstep recover`, a transaction's outcome differs between its partitions.",
		"tell the owners of those topics",
		"docs/applications/transactions.md#after-a-lost-majority"},
	{ScrubOverdue, Warning, "A node's scrub, the background check of its broker's logs, is too slow to read all of them.",
		"raise recovery.scrub_bytes_per_second",
		"docs/operating/sizing.md"},
	{SlowCopies, Warning, "A node copies replicas with Produce requests, which is slower than writing segment files.",
		"let the node write segment files",
		"docs/operating/segment-files.md"},
}
