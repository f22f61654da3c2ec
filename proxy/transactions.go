package proxy

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Transactions is the transaction coordinator, as request handlers use it. Any goroutine may call its methods.
//
// The coordinator is the leader of the catalog. On other nodes, and for an unknown outcome, the methods return NOT_COORDINATOR.
// They do not block, queue their commands in call order, and call done exactly once. A fenced producer gets PRODUCER_FENCED,
// which the caller maps for older request versions.
type Transactions interface {
	// CatalogIndex returns the applied index of the catalog. A connection notes it when it is accepted.
	CatalogIndex() uint64
	// HasID reports whether this node's catalog has a transactional id.
	HasID(id string) bool
	// Counts reports whether the local catalog still accepts a connection's requests for a transactional id; see Origin.
	Counts(id string, from Origin) bool
	// LacksOffsets reports whether, according to the local catalog, the id's open transaction has had AddOffsetsToTxn but no
	// TxnOffsetCommit for a group. transaction distinguishes the id's successive transactions.
	LacksOffsets(id string) (transaction uint64, lacks bool)

	// InitProducer is InitProducerId. The producer and epoch are -1 unless the client names them. It may
	// block while it gets a producer id. The caller has checked the timeout.
	InitProducer(ctx context.Context, p TransactionalProducer, timeout time.Duration, done func(producer int64, epoch int16, code int16))
	AddPartitions(p TransactionalProducer, partitions []TopicPartition, done func(code int16))
	AddConsumerGroup(p TransactionalProducer, group string, done func(code int16))
	EndTransaction(p TransactionalProducer, commit bool, done func(code int16))
	// EndAndRaise is EndTransaction with the epoch bump of transaction protocol v2 (KIP-890). done gets the next producer id and
	// epoch, or -1, -1 if they are unchanged. When the epoch overflows, it may block like InitProducer.
	EndAndRaise(ctx context.Context, p TransactionalProducer, commit bool, done func(producer int64, epoch int16, code int16))
	// StageOffsets is TxnOffsetCommit. done gets one code for the whole request, or one for each offset.
	StageOffsets(p TransactionalProducer, req *kmsg.TxnOffsetCommitRequest, offsets []OffsetToCommit, done func(code int16, each []int16))

	// ListTransactions returns all transactional ids on the coordinator, and none on other nodes.
	ListTransactions(ctx context.Context) ([]TransactionState, error)
	// DescribeTransactions returns those of the ids that exist.
	DescribeTransactions(ctx context.Context, ids []string) (map[string]TransactionState, error)

	// The remaining methods are called on a partition's leader.

	// AppendInTransaction is Producer.Append for a transactional batch. It first verifies that the producer has an open
	// transaction with this partition, or adds the partition in the second protocol. That may block on the coordinator until the
	// deadline or the end of ctx. Without such a transaction the code is INVALID_PRODUCER_ID_MAPPING, INVALID_PRODUCER_EPOCH or
	// INVALID_TXN_STATE. If the coordinator does not respond, it is NOT_ENOUGH_REPLICAS.
	AppendInTransaction(ctx context.Context, in ProduceTransaction, topic *Topic, partition int32, batch kafkawire.Part, deadline time.Time, done func(AppendResult))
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

// ProduceTransaction is what a Produce request says about the transaction of its batches.
type ProduceTransaction struct {
	ID string // transactional.id
	// Adds is empty in the first protocol. In the second, it has all partitions of the request that may take its batches, so that
	// one command adds them to the transaction.
	Adds []TopicPartition
}

// Origin identifies a client's connection, so that a delayed request on a connection that the client has abandoned can be
// ignored. A transactional id is served only on the connection of its last request, or on one accepted since. Any other
// connection gets NOT_COORDINATOR, after which the caller closes it.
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
