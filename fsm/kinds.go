package fsm

import (
	"fmt"

	"lockstep/fsm/codec"
	"lockstep/fsm/consumers"
	"lockstep/fsm/sharestate"
	"lockstep/fsm/txnids"
)

// Kind says what a command does.
type Kind byte

// The commands of every group. The numbers of all commands are part of the Raft log's
// format and are never reused.
const (
	KindAppend               Kind = 1   // append one record batch to a partition
	KindOpen                 Kind = 2   // create partitions of a topic in this group
	KindClose                Kind = 3   // delete all partitions of a topic in this group
	KindLogStart             Kind = 4   // raise a partition's log start offset
	KindTruncate             Kind = 5   // remove the end of a partition's log
	KindRecover              Kind = 6   // continue after the group lost its quorum
	KindConfig               Kind = 7   // change a topic's settings in this group
	KindExpireProducers      Kind = 8   // drop idle producers
	KindKeepSpans            Kind = 9   // start tracking log age and size, for retention
	KindRefusedBatch         Kind = 10  // a producer may continue after a rejected batch
	KindAppendMerged         Kind = 11  // append several producers' batches as one
	KindAppendInTransaction  Kind = 12  // append a transaction's batch
	KindEndTransaction       Kind = 13  // append a transaction's markers
	KindEndTransactionsBelow Kind = 14  // abort the transactions that a recovery left open
	KindAdoptProducers       Kind = 15  // the idempotent producers of an adopted partition
	KindOpenAdopted          Kind = 33  // as KindOpen, for an adopted topic
	KindForgetLostBatches    Kind = 92  // producers may resend batches whose loss an operator accepted
	KindOpenSharePartition   Kind = 94  // create a share-partition
	KindUpdateSharePartition Kind = 95  // a share group has acknowledged or released records
	KindDropSharePartition   Kind = 96  // delete a share-partition
	KindEvictProducers       Kind = 97  // drop idle producers early, to free memory
	KindSkipOffsets          Kind = 98  // append a gap; only in stored logs
	KindReserveOffsets       Kind = 100 // leave a gap before the next batch
)

// The commands of the catalog, in group 0 only.
const (
	KindRegisterNode       Kind = 16
	KindCreateTopic        Kind = 17
	KindTopicOpened        Kind = 18
	KindDeleteTopic        Kind = 19
	KindTopicClosed        Kind = 20
	KindCreatePartitions   Kind = 21
	KindAllocateProducers  Kind = 22
	KindAssignCoordinators Kind = 23
	KindTakeRebuild        Kind = 24
	KindEndRebuild         Kind = 25
	KindAddNode            Kind = 26
	KindRemoveNode         Kind = 27
	KindNodeLeft           Kind = 28
	KindNodeJoined         Kind = 29
	KindPlaceGroup         Kind = 30
	KindKeepNode           Kind = 31
	KindAdoptTopic         Kind = 32
	KindReserveTopic       Kind = 34
	KindExcuseNode         Kind = 35
	KindEndExcuse          Kind = 36
	KindAlterTopicConfig   Kind = 48
	KindTopicConfigured    Kind = 49
	KindNoteBrokerTopics   Kind = 37
	KindAdoptGroups        Kind = 38
	KindRaiseFeatureLevel  Kind = 50
	KindAcceptLoss         Kind = 90
	KindEndLoss            Kind = 91
	KindReplaceDefaults    Kind = 84
	KindDrainNode          Kind = 93
	KindNoteBackup         Kind = 110
	KindLoseOffsets        Kind = 89
	KindReassignTopic      Kind = 39
	KindPauseTopic         Kind = 111

	// Consumer groups.
	KindCommitOffsets     Kind = 40
	KindDeleteGroup       Kind = 41
	KindDeleteOffsets     Kind = 42
	KindTouchGroups       Kind = 43
	KindExpireOffsets     Kind = 44
	KindBeginGeneration   Kind = 45
	KindAssignGeneration  Kind = 46
	KindReplaceMember     Kind = 47
	KindUpdateMembers     Kind = 51
	KindResumeGeneration  Kind = 52
	KindAlterShareOffsets Kind = 53
	KindAlterGroupConfig  Kind = 54

	// ACLs, quotas and SCRAM users.
	KindCreateACLs    Kind = 60
	KindDeleteACLs    Kind = 61
	KindAlterQuotas   Kind = 62
	KindAlterUsers    Kind = 63
	KindRestoreAccess Kind = 59
	KindSetAuthorizer Kind = 120

	KindForgetDeletedRules Kind = 121

	// Transactions: the requests of clients, then the coordinator's own steps.
	KindInitProducer           Kind = 64
	KindAddToTransaction       Kind = 65
	KindStageOffsets           Kind = 66
	KindDecideTransaction      Kind = 67
	KindAbortTransaction       Kind = 68
	KindCompleteTransaction    Kind = 69
	KindForgetTransactionalIDs Kind = 70
	KindSwitchTransactions     Kind = 71
	KindFinishRecovery         Kind = 72
	KindAdoptTransactionalIDs  Kind = 73
)

// OfConsumerGroup says whether a command concerns the members or the offsets of consumer
// groups, as a client's request about a transaction may. Such commands are committed in the order in
// which they were proposed.
func (k Kind) OfConsumerGroup() bool {
	return k >= KindCommitOffsets && k <= KindReplaceMember ||
		k >= KindUpdateMembers && k <= KindAlterShareOffsets ||
		k >= KindInitProducer && k <= KindDecideTransaction
}

// OfPartition reports whether a command may append to a partition's log, or affects which batch is accepted next. Such commands
// commit in proposal order per partition, and block while the Raft log is full. EndTransaction is excluded: it has no records,
// spans partitions, and can only overtake batches that are aborted anyway.
func (k Kind) OfPartition() bool {
	return k == KindAppend || k == KindAppendMerged || k == KindAppendInTransaction || k == KindRefusedBatch
}

// decoders read the body of each command.
var decoders = map[Kind]func(body []byte) (any, error){
	KindAppend:            decodeAppend,
	KindAppendMerged:      decodeMerged,
	KindOpen:              decodeJSON[Open],
	KindClose:             decodeJSON[Close],
	KindLogStart:          decodeJSON[LogStart],
	KindTruncate:          decodeJSON[Truncate],
	KindRecover:           decodeJSON[Recover],
	KindSkipOffsets:       decodeJSON[SkipOffsets],
	KindReserveOffsets:    decodeJSON[ReserveOffsets],
	KindConfig:            decodeJSON[Config],
	KindRefusedBatch:      decodeJSON[RefusedBatch],
	KindOpenAdopted:       decodeJSON[Open],
	KindExpireProducers:   decodeJSON[ExpireProducers],
	KindEvictProducers:    decodeJSON[EvictProducers],
	KindKeepSpans:         decodeJSON[KeepSpans],
	KindForgetLostBatches: decodeJSON[ForgetLostBatches],
	KindAdoptProducers:    decodeJSON[AdoptProducers],

	KindAppendInTransaction:  decodeAppendInTransaction,
	KindEndTransaction:       decodeJSON[EndTransaction],
	KindEndTransactionsBelow: decodeJSON[EndTransactionsBelow],

	KindOpenSharePartition:   decodeBinary(sharestate.ReadOpen),
	KindUpdateSharePartition: decodeBinary(sharestate.ReadUpdate),
	KindDropSharePartition:   decodeBinary(sharestate.ReadDrop),

	KindRegisterNode:       decodeJSON[RegisterNode],
	KindCreateTopic:        decodeJSON[CreateTopic],
	KindTopicOpened:        decodeJSON[TopicOpened],
	KindDeleteTopic:        decodeJSON[DeleteTopic],
	KindTopicClosed:        decodeJSON[TopicClosed],
	KindCreatePartitions:   decodeJSON[CreatePartitions],
	KindAllocateProducers:  decodeJSON[AllocateProducers],
	KindAssignCoordinators: decodeJSON[AssignCoordinators],
	KindTakeRebuild:        decodeJSON[TakeRebuild],
	KindEndRebuild:         decodeJSON[EndRebuild],
	KindAddNode:            decodeJSON[AddNode],
	KindRemoveNode:         decodeJSON[RemoveNode],
	KindNodeLeft:           decodeJSON[NodeLeft],
	KindNodeJoined:         decodeJSON[NodeJoined],
	KindPlaceGroup:         decodeJSON[PlaceGroup],
	KindKeepNode:           decodeJSON[KeepNode],
	KindAdoptTopic:         decodeJSON[AdoptTopic],
	KindAdoptGroups:        decodeJSON[AdoptGroups],
	KindReserveTopic:       decodeJSON[ReserveTopic],
	KindExcuseNode:         decodeJSON[ExcuseNode],
	KindEndExcuse:          decodeJSON[EndExcuse],
	KindAlterTopicConfig:   decodeJSON[AlterTopicConfig],
	KindTopicConfigured:    decodeJSON[TopicConfigured],
	KindNoteBrokerTopics:   decodeJSON[NoteBrokerTopics],
	KindRaiseFeatureLevel:  decodeRaise,
	KindAcceptLoss:         decodeJSON[AcceptLoss],
	KindEndLoss:            decodeJSON[EndLoss],
	KindLoseOffsets:        decodeJSON[LoseOffsets],
	KindDrainNode:          decodeJSON[DrainNode],
	KindReplaceDefaults:    decodeJSON[ReplaceDefaults],
	KindNoteBackup:         decodeJSON[BackupNotes],
	KindReassignTopic:      decodeJSON[ReassignTopic],
	KindPauseTopic:         decodeJSON[PauseTopic],

	KindCommitOffsets:     decodeBinary(consumers.ReadCommitOffsets),
	KindDeleteGroup:       decodeJSON[consumers.DeleteGroup],
	KindDeleteOffsets:     decodeJSON[consumers.DeleteOffsets],
	KindTouchGroups:       decodeJSON[consumers.TouchGroups],
	KindExpireOffsets:     decodeJSON[consumers.ExpireOffsets],
	KindBeginGeneration:   decodeBinary(consumers.ReadBeginGeneration),
	KindAssignGeneration:  decodeBinary(consumers.ReadAssignGeneration),
	KindReplaceMember:     decodeBinary(consumers.ReadReplaceMember),
	KindUpdateMembers:     decodeBinary(consumers.ReadUpdateMembers),
	KindResumeGeneration:  decodeBinary(consumers.ReadResumeGeneration),
	KindAlterShareOffsets: decodeJSON[consumers.AlterShareOffsets],
	KindAlterGroupConfig:  decodeJSON[consumers.AlterConfig],

	KindCreateACLs:    decodeJSON[CreateACLs],
	KindDeleteACLs:    decodeJSON[DeleteACLs],
	KindAlterQuotas:   decodeJSON[AlterQuotas],
	KindAlterUsers:    decodeJSON[AlterUsers],
	KindRestoreAccess: decodeJSON[RestoreAccess],
	KindSetAuthorizer: decodeJSON[SetAuthorizer],

	KindForgetDeletedRules: decodeJSON[ForgetDeletedRules],

	KindInitProducer:           decodeBinary(txnids.ReadInitProducer),
	KindAddToTransaction:       decodeBinary(txnids.ReadAddToTransaction),
	KindStageOffsets:           decodeBinary(txnids.ReadStageOffsets),
	KindDecideTransaction:      decodeBinary(txnids.ReadDecideTransaction),
	KindAbortTransaction:       decodeJSON[txnids.AbortTransaction],
	KindCompleteTransaction:    decodeJSON[txnids.CompleteTransaction],
	KindForgetTransactionalIDs: decodeJSON[txnids.ForgetTransactionalIDs],
	KindSwitchTransactions:     decodeJSON[txnids.SwitchTransactions],
	KindFinishRecovery:         decodeJSON[txnids.FinishRecovery],
	KindAdoptTransactionalIDs:  decodeJSON[txnids.AdoptTransactionalIDs],
}

// CheckReadable returns an error if this build cannot apply the command. A leader must not
// commit such a command: it could not apply it itself.
func CheckReadable(c Command) error {
	_, err := decodeCommand(c)
	return err
}

// decodeCommand returns the arguments of a command.
func decodeCommand(c Command) (any, error) {
	decode, known := decoders[c.Kind]
	if !known {
		return nil, fmt.Errorf("kind %d: %w", c.Kind, ErrUnknownCommand)
	}
	return decode(c.Body)
}

// decodeJSON reads the arguments of a command that Control encoded.
func decodeJSON[T any](body []byte) (any, error) {
	args := new(T)
	return args, decodeControl(body, args)
}

// decodeBinary returns the decoder of a command that Binary encoded.
func decodeBinary[T any](read func(*codec.Reader) *T) func(body []byte) (any, error) {
	return func(body []byte) (any, error) {
		args, err := codec.ReadWhole(body, read)
		if err != nil {
			return nil, fmt.Errorf("%T: %w: %w", args, ErrCorruptEntry, err)
		}
		return args, nil
	}
}

// Binary encodes a command that has a binary body, because clients cause many of them.
func Binary(args interface{ Body() []byte }) Command {
	c := Command{Body: args.Body()}
	switch args.(type) {
	case *consumers.CommitOffsets:
		c.Kind = KindCommitOffsets
	case *consumers.BeginGeneration:
		c.Kind = KindBeginGeneration
	case *consumers.AssignGeneration:
		c.Kind = KindAssignGeneration
	case *consumers.ReplaceMember:
		c.Kind = KindReplaceMember
	case *consumers.UpdateMembers:
		c.Kind = KindUpdateMembers
	case *consumers.ResumeGeneration:
		c.Kind = KindResumeGeneration
	case *sharestate.Open:
		c.Kind = KindOpenSharePartition
	case *sharestate.Update:
		c.Kind = KindUpdateSharePartition
	case *sharestate.Drop:
		c.Kind = KindDropSharePartition
	case *txnids.InitProducer:
		c.Kind = KindInitProducer
	case *txnids.AddToTransaction:
		c.Kind = KindAddToTransaction
	case *txnids.StageOffsets:
		c.Kind = KindStageOffsets
	case *txnids.DecideTransaction:
		c.Kind = KindDecideTransaction
	default:
		panic(fmt.Sprintf("fsm: %T has no kind", args))
	}
	return c
}

// CommitCommand encodes commits of offsets.
func CommitCommand(commits []consumers.OffsetCommit) Command {
	return Binary(&consumers.CommitOffsets{Commits: commits})
}
