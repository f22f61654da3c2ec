// Package mutant names deliberate bugs. Tests build them into the product to check that
// the harness finds them.
//
// In a normal build On is false, and the compiler removes the bug. A build with the tag
// mutants has the one bug that LOCKSTEP_TEST_MUTANT names.
package mutant

// Mutant is the name of a bug.
type Mutant string

const (
	// AckBeforeCommit responds to a producer as soon as its batch is proposed.
	AckBeforeCommit Mutant = "ack-before-commit"
	// SkipEndOffsetCheck appends without reading the broker's log end.
	SkipEndOffsetCheck Mutant = "skip-end-offset-check"
	// IgnoreBaseOffset accepts any offset that the broker gives a batch.
	IgnoreBaseOffset Mutant = "ignore-base-offset"
	// DropFsync tells Raft that entries are on disk two seconds before they are. Only skipping the fsync would go unnoticed,
	// because the page cache survives a killed process.
	DropFsync Mutant = "drop-fsync"
	// CompactTooEarly treats entries as durable before the broker has flushed them, so
	// that the Raft log is trimmed too early.
	CompactTooEarly Mutant = "compact-too-early"
	// ServeWhenDeposed serves clients after leadership was lost.
	ServeWhenDeposed Mutant = "serve-when-deposed"
	// TimeoutIsFailure tells a client that a batch was refused although its outcome is
	// unknown.
	TimeoutIsFailure Mutant = "timeout-is-failure"
	// StartOverOnEmptyBroker appends new batches to a broker that lost its log.
	StartOverOnEmptyBroker Mutant = "start-over-on-empty-broker"
	// BrokersDelete leaves retention to the brokers, and serves what is below the committed log start.
	BrokersDelete Mutant = "brokers-delete"
	// ForgetDefaults leaves the defaults of the cluster to the brokers, as if the catalog had none.
	ForgetDefaults Mutant = "forget-defaults"
	// ContinueCopy continues the copy of a compacted log that may have missed a tombstone.
	ContinueCopy Mutant = "continue-copy"
	// KeepRepeatedPart does not deduplicate a producer's retry inside a batch that was merged from several producers'.
	KeepRepeatedPart Mutant = "keep-repeated-part"
	// MarkerTwice resends a transaction marker of unknown outcome, with the same epochs, although the broker has it.
	MarkerTwice Mutant = "marker-twice"
	// AcceptAbandonedConnection accepts a delayed EndTxn on a connection that its client has abandoned.
	AcceptAbandonedConnection Mutant = "no-rule-of-connections"
	// IgnoreFloor trims the Raft logs although a broker still needs them, in a cluster with a witness. The
	// simulator must find it too.
	IgnoreFloor Mutant = "ignore-floor"
	// TrustOwnClock uses this node's wall clock instead of the majority's, so a leader with a wrong clock deletes records.
	TrustOwnClock Mutant = "trust-own-clock"
	// AcceptBeforeCommit confirms a share consumer's acknowledgement as soon as it is proposed.
	AcceptBeforeCommit Mutant = "accept-before-commit"
	// ShareStateWithoutTerm lets a share-partition's locks, and their acknowledgements, outlive their leader's term.
	ShareStateWithoutTerm Mutant = "settle-without-term"
	// ShortReadIsGap mistakes the offsets that a read did not reach for an offset gap.
	ShortReadIsGap Mutant = "short-read-is-hole"
)

// Bugs that the simulator must find (internal/raft/raftnode).
const (
	// HeartbeatRaisesTerm processes heartbeats outside Raft's main loop.
	HeartbeatRaisesTerm Mutant = "heartbeat-raises-term"
	// SealedTailStays does not repair a log whose process was killed while it sealed a
	// segment.
	SealedTailStays Mutant = "sealed-tail-stays"
	// VoteByAddress stores only the address of the node that got the vote.
	VoteByAddress Mutant = "vote-by-address"
	// OldLogVotes lets a node vote although its data_dir was restored from a backup.
	OldLogVotes Mutant = "old-log-votes"
	// SkipChecksum trusts the files of data_dir without comparing their checksums.
	SkipChecksum Mutant = "skip-checksum"
	// CountTimeTwice lets a leader count the time since its own last entry, which other leaders have counted.
	CountTimeTwice Mutant = "count-time-twice"
	// CountUnwrittenLeader counts a leader's own copy of an entry before its fsync. Followers write as they should.
	CountUnwrittenLeader Mutant = "count-unwritten-leader"
	// CommitUnproven lets a request without entries carry a commit index beyond its previous entry, and the follower use it.
	CommitUnproven Mutant = "commit-unproven"
	// LibraryTransfer leaves leadership transfers to hashicorp/raft, whose transfer can outlive its deadline and its term.
	LibraryTransfer Mutant = "library-transfer"
	// LateTimeoutNow obeys a TimeoutNow of any term and from any node.
	LateTimeoutNow Mutant = "late-timeout-now"
	// VoteByConfiguration refuses a candidate that is no voter in the receiver's configuration.
	VoteByConfiguration Mutant = "vote-by-configuration"
	// RemovalReachesServer sends a server its own removal before that is committed.
	RemovalReachesServer Mutant = "removal-reaches-server"
	// RefuseNewMember refuses a member that joined while this node was away.
	RefuseNewMember Mutant = "refuse-new-member"
	// FounderWithoutConfiguration lets a founder that is admitted by another one start without the first configuration.
	FounderWithoutConfiguration Mutant = "founder-without-configuration"
)

// Bugs that the simulator of slips must find (internal/testkit/slips).
const (
	// CountNoReplicas says how many failures the cluster tolerates by its voters alone.
	CountNoReplicas Mutant = "count-no-replicas"
	// RebuildWithoutSaving deletes a quarantined replica with the records that no other broker has.
	RebuildWithoutSaving Mutant = "rebuild-without-saving"
	// GapIsDeletion deletes a compacted replica with the last values that a peer lacks.
	GapIsDeletion Mutant = "gap-is-deletion"
	// OverlookHoles compares keys neither after a broker's restart, nor with a single peer.
	OverlookHoles Mutant = "overlook-holes"
	// SilentPeerIsEmpty lets a majority of empty nodes start a cluster, whatever raft.bootstrap_quorum says.
	SilentPeerIsEmpty Mutant = "silent-peer-is-empty"
	// FixedTimeouts keeps the election timeout from growing on slow disks.
	FixedTimeouts Mutant = "fixed-timeouts"
	// ReuseProducerIDs lets a recovered cluster hand out the producer ids of the entries that it has lost.
	ReuseProducerIDs Mutant = "reuse-producer-ids"
	// ReuseTopicIDs lets a recovered cluster hand out the topic ids of the entries that it has lost.
	ReuseTopicIDs Mutant = "reuse-topic-ids"
)

// Bugs that restoring a backup must reveal (internal/backup, and the bank workload of e2e/backup).
const (
	// EndsBeforeCatalog asks for the log ends before it copies the catalog.
	EndsBeforeCatalog Mutant = "ends-before-catalog"
	// MarkersDecide treats a transaction as committed in each partition that has its marker.
	MarkersDecide Mutant = "markers-decide"
	// CountLaterTransaction treats a transaction as committed although it began after the metadata was copied.
	CountLaterTransaction Mutant = "count-later-transaction"
	// SkipReadBack assumes that every object that the store lists is intact.
	SkipReadBack Mutant = "skip-read-back"
	// ResumeFromMemory lets an uploader that failed or was cut off go on from its own last object.
	ResumeFromMemory Mutant = "resume-from-memory"
)

// OfBackup returns those mutants.
func OfBackup() []Mutant {
	return []Mutant{EndsBeforeCatalog, MarkersDecide, CountLaterTransaction, SkipReadBack, ResumeFromMemory}
}

// Simulated returns the mutants that the simulator must find.
func Simulated() []Mutant {
	return []Mutant{HeartbeatRaisesTerm, SealedTailStays, VoteByAddress, OldLogVotes, SkipChecksum, CountTimeTwice, CountUnwrittenLeader,
		CommitUnproven, LibraryTransfer, LateTimeoutNow, VoteByConfiguration, RemovalReachesServer, RefuseNewMember, FounderWithoutConfiguration}
}

// OfSlips returns the mutants that the simulator of slips must find.
func OfSlips() []Mutant {
	return []Mutant{CountNoReplicas, RebuildWithoutSaving, GapIsDeletion, OverlookHoles, SilentPeerIsEmpty, FixedTimeouts,
		ReuseProducerIDs, ReuseTopicIDs}
}

// List returns every other mutant.
func List() []Mutant {
	return []Mutant{AckBeforeCommit, SkipEndOffsetCheck, IgnoreBaseOffset, DropFsync, CompactTooEarly,
		ServeWhenDeposed, TimeoutIsFailure, StartOverOnEmptyBroker, BrokersDelete, ForgetDefaults, ContinueCopy, KeepRepeatedPart,
		MarkerTwice, AcceptAbandonedConnection, IgnoreFloor, TrustOwnClock, AcceptBeforeCommit, ShareStateWithoutTerm, ShortReadIsGap}
}
