package transport

// Methods of peer calls. The numbers are a wire format: nodes of different builds
// call each other, so a number is never used for another method.
const (
	MethodJoin         uint8 = 1 // a node asks to enter the cluster; non-members may call it
	MethodSubmit       uint8 = 2 // propose a control command on a group's leader
	MethodTransferNote uint8 = 3 // a leader says why it transfers leadership
	MethodWatch        uint8 = 4 // stays open until one of the two processes ends
	MethodLeaderGone   uint8 = 5 // whether a follower has seen its leader's process end
	MethodDiscard      uint8 = 6 // an operator has discarded a member of another cluster
	MethodGroupPace    uint8 = 7 // the latency of a follower's disk and main loop, for a stalled leader
	MethodStepDown     uint8 = 8 // a leader has stepped down, and its followers should start an election

	MethodAnnounce       uint8 = 16 // what a node leads, and its state
	MethodCopyBatches    uint8 = 17 // batches from a peer's broker
	MethodBatchStatus    uint8 = 18 // whether a node's broker has, or refuses, a batch
	MethodLastReplicas   uint8 = 23 // what a node has of the partitions without a complete replica
	MethodReadIndex      uint8 = 24 // the catalog index that a reader must have applied
	MethodForeignTopics  uint8 = 36 // topics on a node's broker that are not in the catalog
	MethodScanTopic      uint8 = 37 // read one such topic completely, to import it
	MethodCheckTopic     uint8 = 38 // whether a node's broker would create a topic
	MethodTransfer       uint8 = 40 // transfer the leadership of a group
	MethodReplace        uint8 = 41 // an empty node asks to replace the member with its id; non-members may call it
	MethodVisible        uint8 = 45 // which committed batches a node's broker has
	MethodReach          uint8 = 56 // whether a node can connect to the caller
	MethodLeave          uint8 = 57 // write committed offsets to the broker before Lockstep is removed
	MethodTopicDefaults  uint8 = 76 // the settings that a node's broker gives to topics
	MethodHoldings       uint8 = 77 // the users, ACLs and quotas that were set on a node's broker directly
	MethodAccessRevision uint8 = 78 // the revision of ACLs, quotas and users, as a majority confirms it
	MethodProduceSaved   uint8 = 79 // a partition's leader appends records that a rebuild has saved
	MethodLogEnds        uint8 = 80 // the log bounds of a Raft group's partitions, from its leader
	MethodBackupNow      uint8 = 81 // take a restore point now
	MethodSharePositions uint8 = 82 // a share group's offsets in a Raft group's partitions, from its leader
	MethodLogStart       uint8 = 83 // the first index of a node's Raft log
	MethodLostBatches    uint8 = 84 // the batches in lost offset ranges that a node's Raft log still has
	MethodInventory      uint8 = 85 // partition sizes, rates and the states of groups, for operators
	MethodVerify         uint8 = 88 // verify replicas for a moment, and report the progress

	MethodEndTransaction       uint8 = 90 // a group's leader ends a transaction, and waits until its broker has the markers
	MethodEndTransactionsBelow uint8 = 91 // a group's leader aborts the transactions that lockstep recover left open
	MethodVerifyTransaction    uint8 = 92 // which transaction a batch belongs to

	MethodEarlierDecisions uint8 = 93 // what a node's broker knows of an earlier cluster's transactions in a topic

	// For the status page.
	MethodRequestCounters uint8 = 100 // the totals of a node's client requests
	MethodLastHour        uint8 = 101 // the samples that a node has of the last hour

	MethodFloatingClients uint8 = 102 // a node's connections at floating addresses, once they differ from what the caller has

	MethodDigests uint8 = 110 // the newest digests of a node's state machines
	MethodState   uint8 = 111 // a part of a Raft group's encoded state, for a node whose own has diverged

	MethodConfirmTopics uint8 = 112 // whether a node's catalog has the same changes of topics as the leader's
	MethodRemoveMembers uint8 = 113 // removes all members of some consumer groups, at their coordinator
)
