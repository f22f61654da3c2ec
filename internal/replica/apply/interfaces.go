package apply

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/catchup"
	"lockstep/internal/replica/apply/loading"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// Session is one connection to the local broker for appends. The broker executes the appends of
// one partition in the order in which they were queued, as long as the session lives.
type Session interface {
	// Append queues one batch or marker without blocking. Another goroutine calls done exactly once.
	Append(a broker.Append, done func(broker.Result))
	// Hurry flushes the batches that were queued with MayWait (linger). It does not block.
	Hurry()
	// Fences reports whether the broker checks sequence numbers: it refuses gaps and recognises duplicates.
	Fences() bool
	// Done is closed when the connection is lost.
	Done() <-chan struct{}
}

// Broker is the local broker. Any goroutine may call its methods.
type Broker interface {
	topics.Broker
	Session(ctx context.Context) (Session, error)
	// StableOffset returns the first offset of the oldest open transaction, or else the log end.
	StableOffset(ctx context.Context, topic string, partition int32) (int64, error)
	// DeleteRecords raises a partition's log start and returns the new one.
	DeleteRecords(ctx context.Context, topic string, partition int32, offset int64) (int64, error)
	// ProducerExpiry returns how long the broker remembers an idle producer. It does not block.
	ProducerExpiry() time.Duration
	// LogDirs returns the broker's log directories as the broker sees them.
	LogDirs(ctx context.Context, topic string, partitions int32) ([]broker.LogDir, error)
}

// Fetcher reads other nodes' brokers, and compares the local one with them. repair.Fetcher describes the methods.
type Fetcher interface {
	loading.Fetcher
	catchup.Peers

	ForgetLogStart(tp fsm.TP)
	StartsAboveZero(tp fsm.TP) bool
	RestoreLogStart(ctx context.Context, p repair.Partition, committed, start, end int64) (int64, error)

	FirstRecord(ctx context.Context, p repair.Partition, from, to int64) (offset int64, found bool, err error)
	CompareLog(ctx context.Context, scrub *repair.Scrubber, p repair.ScrubTarget) error
	ProveKeys(ctx context.Context, p repair.CopyTarget) error
	Examine(ctx context.Context, p repair.ScrubTarget, cause repair.Cause)
	Salvage(tp fsm.TP) *repair.Salvage
}

// Log is one group's committed log. Any goroutine may call its methods. Checkpoint,
// SetCheckpoint and Bytes are valid after Applied has grown, because the state machine is
// restored then.
type Log interface {
	// Entry returns the commands of an applied entry, nil if it has none (Raft's own entries).
	Entry(index uint64) ([]byte, error)
	// EntryPart fills into with the bytes that Entry would return from position at on, without reading or checking the rest of the
	// entry. If EntryPart returns false, a call of Entry gives the reason.
	EntryPart(index uint64, at int, into []byte) bool
	// First returns the index of the oldest entry that the log has, 0 if it is empty.
	First() uint64
	// Applied is the applied index of the group's state machine.
	Applied() *watch.Index
	// Checkpoint returns the newest checkpoint, which the caller owns. Reading resumes after its index.
	Checkpoint() (*fsm.Group, error)
	// SetCheckpoint moves the checkpoint. The local broker has every entry up to index on disk, or is known to need a
	// copy from a peer. state is the encoded state machine at index.
	SetCheckpoint(index uint64, state []byte)
	// Gone reports whether an error of Entry means that the log no longer has the entry. The checkpoint then covers that entry.
	Gone(err error) bool
	// Bytes returns the size of the log after the checkpoint, which cannot be trimmed, and its limit; 0 means no limit.
	Bytes() (held, limit int64)
	// Never reports whether this node's log never had an entry, because a leader's snapshot
	// replaced it. If that is uncertain, it returns false.
	Never(index uint64) bool
	// Missing returns the newest entry for which Never is true, 0 if there is none.
	Missing() uint64
	// SnapshotsInstalled grows when a leader's snapshot replaced the checkpoint.
	SnapshotsInstalled() *watch.Index
	// Suspended is true while the state machine is not trusted. Entries and the checkpoint may be replaced meanwhile.
	Suspended() *watch.Value[bool]
}

// Errors of WhenVisible and WhenBatchVisible.
var (
	// ErrNotOpen is returned when this node does not hold the partition.
	ErrNotOpen = errors.New("partition is not open on this node")
	// ErrQuarantined is returned when the partition is quarantined on this node.
	ErrQuarantined = errors.New("partition is quarantined on this node")
	// ErrClosed is returned when the partition was deleted or the node stops.
	ErrClosed = errors.New("partition is closed")
	// ErrTruncated is returned when the awaited batch was truncated, because every broker
	// refused it or an earlier batch.
	ErrTruncated = errors.New("batch was truncated from the log")
	// ErrSkipped is returned when a leader's snapshot replaced entries that may have truncated
	// the batch. This node does not know the outcome.
	ErrSkipped = errors.New("the batch's outcome is unknown on this node, which continues from a leader's snapshot")
)

// TruncationError is the form of ErrTruncated that waiters get. Every broker refused the batch at Offset. Code is the Kafka error
// code that the local broker returned for the batch, or 0 if it is unknown.
type TruncationError struct {
	Offset  int64
	Code    int16
	Message string
}

// Error implements error.
func (e *TruncationError) Error() string {
	return fmt.Sprintf("%v at offset %d", ErrTruncated, e.Offset)
}

// Unwrap returns ErrTruncated.
func (e *TruncationError) Unwrap() error { return ErrTruncated }
