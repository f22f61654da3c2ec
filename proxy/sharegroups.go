package proxy

import (
	"context"
	"time"

	"lockstep/kafkawire"
)

// ShareGroups is what the rest of the node knows of share groups' records. The Coordinator has their members.
type ShareGroups interface {
	// OpenShareSession returns nil if the node has group.share.max.share.sessions already.
	OpenShareSession(group, member string) ShareSession

	// SharePositions returns where a share group stands in each partition of its topics, sorted. It sees every
	// acknowledgement that succeeded before the call, and the topics that this node's catalog has.
	SharePositions(ctx context.Context, group string) ([]SharePosition, error)
}

// ShareSession holds the locks of one member on one connection. It has one Fetch at a time.
type ShareSession interface {
	// Acknowledge applies all of acks or none. They are in order, and do not overlap. It does not block. The
	// channel gets Kafka's error code, which is 0 only after the commit.
	Acknowledge(partition TopicPartition, acks []Acknowledgement) <-chan int16
	// Fetch locks records. It returns the partitions that have records or an error.
	Fetch(ctx context.Context, f ShareFetch) []Delivery
	// Forget notes that a partition has left the session. Its locks stay.
	Forget(partition TopicPartition)
	LockDuration() time.Duration
	// Close releases all locks. It may be called at any time, and more than once.
	Close()
}

// AckType is the acknowledge type of KIP-932.
type AckType int8

const (
	AckGap AckType = iota // there is no record
	AckAccept
	AckRelease
	AckReject
	AckRenew
)

// Acknowledgement is about records that the member holds.
type Acknowledgement struct {
	kafkawire.Offsets
	Type AckType
}

// ShareFetch asks for records.
type ShareFetch struct {
	Partitions []TopicPartition // each once; the first are served first
	MaxRecords int64
	MaxBytes   int // the first batch may exceed it
	MaxWait    time.Duration
	Hurry      <-chan struct{} // ends the wait when it is closed
	// OneNode says that the client fetches from no other node until it has the response.
	OneNode bool
}

// ErrorPause caps the wait of a ShareFetch in which a partition has an error: short enough that the client soon finds the new
// leader, long enough that it does not spin.
const ErrorPause = 50 * time.Millisecond

// Delivery is a partition's part in the response to a ShareFetch.
type Delivery struct {
	Partition TopicPartition
	Code      int16
	Acquired  []Acquired // in order
	Batches   []Selection
	Bytes     int // about what the selected records take
}

// Acquired are records that the member now holds, with their delivery count.
type Acquired struct {
	kafkawire.Offsets
	Count int16
}

// Selection is some records of a batch. The batch is shared, and never modified.
type Selection struct {
	Batch  kafkawire.Batch
	Wanted []kafkawire.Offsets
}

// SharePosition is the progress of one share-partition.
type SharePosition struct {
	Topic      string
	Partition  int32
	Start, Lag int64 // -1 until the start is decided
	Done       int64 // offsets above Start that are never delivered again
}
