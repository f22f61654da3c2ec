package proxy

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Transactions is the transaction coordinator, as request handlers use it. Any goroutine may call its methods.
//
// The coordinator is the catalog's leader; elsewhere its methods return NOT_COORDINATOR, as they do for an unknown
// outcome. They do not block, queue their commands in the order of the calls, and call done exactly once. A fenced
// producer gets PRODUCER_FENCED: the caller gives older versions their code.
type Transactions interface {
	// CatalogIndex returns the applied index of the catalog. A connection notes it when it is accepted.
	CatalogIndex() uint64
	// HasID reports whether this node's catalog has a transactional id.
	HasID(id string) bool
	// Counts reports whether, by this node's catalog, a connection may act for a transactional id; see Origin.
	Counts(id string, from Origin) bool
	// LacksOffsets reports whether, by this node's catalog, a transactional id's open transaction has a
	// consumer group without offsets. The number tells its transactions apart.
	LacksOffsets(id string) (transaction uint64, lacks bool)

	// InitProducer is InitProducerId. The producer and epoch are -1 unless the client names them. It may
	// block while it gets a producer id. The caller has checked the timeout.
	InitProducer(ctx context.Context, p TransactionalProducer, timeout time.Duration, done func(producer int64, epoch int16, code int16))
	AddPartitions(p TransactionalProducer, partitions []TopicPartition, done func(code int16))
	AddConsumerGroup(p TransactionalProducer, group string, done func(code int16))
	EndTransaction(p TransactionalProducer, commit bool, done func(code int16))
	// EndAndRaise is EndTransaction in transaction protocol v2 (KIP-890). done gets the next transaction's producer id
	// and epoch, or -1 twice if they stay. When the epochs are used up, it may block like InitProducer.
	EndAndRaise(ctx context.Context, p TransactionalProducer, commit bool, done func(producer int64, epoch int16, code int16))
	// StageOffsets is TxnOffsetCommit. done gets one code for the whole request, or one for each offset.
	StageOffsets(p TransactionalProducer, req *kmsg.TxnOffsetCommitRequest, offsets []OffsetToCommit, done func(code int16, each []int16))

	// ListTransactions returns all transactional ids on the coordinator, and none on other nodes.
	ListTransactions(ctx context.Context) ([]TransactionState, error)
	// DescribeTransactions returns those of the ids that exist.
	DescribeTransactions(ctx context.Context, ids []string) (map[string]TransactionState, error)

	// The remaining methods are called on a partition's leader.

	// AppendInTransaction is Producer.Append for a transaction's batch. It first makes sure that the
	// batch's producer has an open transaction with this partition, and blocks until the deadline or
	// the end of ctx if the coordinator must be asked. If there is none, the code is
	// INVALID_PRODUCER_ID_MAPPING, INVALID_PRODUCER_EPOCH or INVALID_TXN_STATE; without a response it is
	// NOT_ENOUGH_REPLICAS.
	AppendInTransaction(ctx context.Context, id string, topic *Topic, partition int32, batch kafkawire.Part, deadline time.Time, done func(AppendResult))
	// StableOffset returns a partition's last stable offset and log end offset at one moment, as far as this node has
	// applied its log. The stable offset is not below the log start offset.
	StableOffset(partition TopicPartition) (stable, end int64, known bool)
	// Producers returns the producers that a partition remembers. Followers are asked, too.
	Producers(partition TopicPartition) ([]ProducerState, error)
}

// TransactionalProducer is who sends a request about a transaction, and on which connection.
type TransactionalProducer struct {
	ID       string // transactional.id
	Producer int64
	Epoch    int16
	From     Origin
}

// Origin identifies a client's connection. A delayed request arrives on a connection that its client has abandoned, and
// must be ignored. So a transactional id is served only on the connection of its last request, or on one accepted
// since. Any other gets NOT_COORDINATOR, after which the caller closes it.
type Origin struct {
	Connection uint64 // random, not 0
	Accepted   uint64 // CatalogIndex at that time
}

// TransactionState describes a transactional id.
type TransactionState struct {
	ID         string
	State      string // Kafka's name: Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort
	Producer   int64
	Epoch      int16
	Timeout    time.Duration
	Began      time.Time        // of the open or prepared transaction; else zero
	Partitions []TopicPartition // only from DescribeTransactions
}

// ProducerState describes a client's producer in a partition.
type ProducerState struct {
	Producer     int64
	Epoch        int16
	LastSequence int32
	LastUsed     time.Time
	FirstOffset  int64 // of its open transaction, -1 if it has none
}
