// Package proxy has the interfaces that the Kafka-facing side of a node needs from the rest, and the View of the
// cluster that clients are shown. Its subpackages serve the clients; internal/node connects them to the other parts.
//
// This package is not a public API. Only Lockstep uses it, and any release may change it.
package proxy

import (
	"context"
	"time"

	"lockstep/kafkawire"
)

// Cluster is the rest of the node, as request handlers use it. Topics, groups and ACLs are in the catalog: the
// cluster's metadata, replicated in Raft group 0. Any goroutine may call the methods. An error meant for clients is a
// *KafkaError. Any other means that the node failed, for example at shutdown, and clients get a retriable code.
type Cluster interface {
	ConsumerGroups
	ShareGroups
	AccessRules
	Tails

	// View returns the newest metadata snapshot. It is immutable, never nil, and cheap to get. This node's leaderships in it are
	// current, even right after the process was suspended; in a View from Changed they may be stale.
	View() *View

	// Changed returns the newest View, and a channel that is closed when a newer one is
	// published.
	Changed() (*View, <-chan struct{})

	// UpToDate returns when View has every change of a topic that any node acknowledged before
	// the call.
	UpToDate(ctx context.Context) error

	// AwaitNewLeaders waits briefly until the View shows the outcome of the elections and leadership transfers that this node knows of.
	AwaitNewLeaders(ctx context.Context)

	// AboutToLead reports whether other nodes may already name this one as a partition's leader:
	// it leads the Raft group, and its broker has the partition or is creating it.
	AboutToLead(partition TopicPartition) bool

	// CreateTopic adds a topic to the catalog. It returns when every partition's Raft group has
	// it and View shows it. The partitions may get their leaders later.
	CreateTopic(ctx context.Context, spec TopicSpec) error

	// DeleteTopic removes a topic, and returns when every Raft group has closed it. If another
	// topic has its name by now, that one stays.
	DeleteTopic(ctx context.Context, topic *Topic) error

	// CreatePartitions raises the number of partitions to total, and returns when the Raft
	// groups have them.
	CreatePartitions(ctx context.Context, name string, total int32) error

	// ReassignTopic sets the replication factor that clients see, and returns when View shows it.
	ReassignTopic(ctx context.Context, topic *Topic, factor int32) error

	// AlterTopicConfig changes a topic's settings. It returns when every Raft group has the new
	// ones and View shows them. change gets a copy of the settings, and returns the new ones or
	// a *KafkaError. If another client changes them at the same time, it is called again.
	AlterTopicConfig(ctx context.Context, name string, change func(map[string]string) (map[string]string, error)) error

	// DeleteRecords raises a partition's log start offset to offset, or to the log end offset
	// if that is -1. It returns the log start offset when this node's broker has deleted the
	// records below. Beyond the log end offset the error is OFFSET_OUT_OF_RANGE.
	DeleteRecords(ctx context.Context, topic *Topic, partition int32, offset int64) (int64, error)

	// LogStart returns a partition's committed log start offset, as far as this node has applied its
	// log. The local broker may still have records below it.
	LogStart(partition TopicPartition) int64

	// Reserved returns the offsets that a partition has reserved in its last recovery or restore.
	Reserved(partition TopicPartition) Reserved

	// BrokerEnd returns an offset that the local broker's log of a served partition has reached.
	BrokerEnd(partition TopicPartition) (end int64, known bool)

	// TopicHere waits until the local broker has created the topic, or is not expected to soon, or ctx ends. View may show a new
	// topic before the broker has it.
	TopicHere(ctx context.Context, topic *Topic)

	// Confirmed reports for each partition whether a majority confirmed, after a request arrived, that
	// this node leads it. If so, every batch that any node acknowledged before the arrival is in
	// this node's broker after AwaitBroker. It needs no round trip if another request's check began late enough.
	Confirmed(ctx context.Context, arrived time.Time, partitions []TopicPartition) []bool

	// Leads is Confirmed without a round trip: it relies on the leader's lease. A leader that has tried to transfer its
	// leadership has none, and needs Confirmed.
	Leads(partition TopicPartition) bool

	// ReadReplicas returns, for each partition, another node of that rack from which consumers
	// may read it, or 0. The node is alive, and its copy was complete a moment ago.
	ReadReplicas(rack string, partitions []TopicPartition) []int32

	// Follows reports whether the local broker may serve a partition to consumers as a follower. The replica may
	// lag, but is not quarantined.
	Follows(partition TopicPartition) bool

	// ProducerID returns a producer id that no other call on any node returns. Ids begin at
	// 2^40, and the catalog gives them out in blocks.
	ProducerID(ctx context.Context) (int64, error)

	// EndOffset returns a partition's log end offset. With verify, a majority first confirms that this node leads
	// (ReadIndex, Raft section 6.4), so that a client's higher offset can safely be called out of range.
	EndOffset(ctx context.Context, topic *Topic, partition int32, verify bool) (int64, error)

	// NowMs returns the Unix time in milliseconds for LogAppendTime and timestamp validation: this node's wall clock, or the
	// cluster's time if that clock is skewed.
	NowMs() int64

	// Quorum returns what this node knows of the catalog's Raft group.
	Quorum() Quorum
}

// Reserved describes offsets that no record gets, because consumers may have positions among them. The zero value has none.
type Reserved struct {
	// End is the lowest offset of a new record. It exceeds the log end offset until there is such a record.
	End int64
	// GapLength is the number of offsets just below End that the committed log has filled with fillers.
	GapLength int64
}

// Producer commits batches. It may be used from any goroutine.
type Producer interface {
	// Append queues one checked record batch (kafkawire.CheckPart) for commit. Batches that
	// one goroutine appends to one partition are proposed in that order. done is called exactly
	// once, from another goroutine: when the batch is committed and visible to this node's
	// consumers, when it is refused, or at the deadline. The batch is the Producer's from this
	// call on, and the caller must not use it. Append does not block, so the caller must bound the bytes
	// in flight.
	Append(topic *Topic, partition int32, batch kafkawire.Part, deadline time.Time, done func(AppendResult))

	// Refused replicates a batch's permanent rejection, so that its producer may skip the batch's sequence numbers. It is ordered
	// with Append, and calls done in the same way. noted means that every later leader knows of the rejection, so the client may
	// get its error.
	Refused(b RefusedBatch, deadline time.Time, done func(noted bool))
}

// RefusedBatch identifies a rejected batch of an idempotent producer.
type RefusedBatch struct {
	Partition       TopicPartition
	Producer        int64
	Epoch           int16
	Sequence, Count int32
}

// AppendResult is the outcome of one Append.
type AppendResult struct {
	Code           int16  // 0: committed, durable and visible; REQUEST_TIMED_OUT: unknown; others: not written
	Message        string // for the client, may be empty
	BaseOffset     int64  // -1 unless Code is 0
	LogStartOffset int64  // -1 if unknown
}
