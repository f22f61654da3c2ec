package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/coalesce"
)

// A broker that served clients itself, or was restored from a backup, may have open transactions. This file finds and aborts
// those of one topic, before the topic is adopted.

// Producer is what a broker remembers of a producer in a partition.
type Producer struct {
	Partition        int32
	ID               int64
	Epoch            int16
	LastSequence     int32
	CoordinatorEpoch int32 // of its last marker, -1 if it has none
	OpenFrom         int64 // the first offset of its open transaction, -1 if it has none
	lastMs           int64 // the timestamp of its last batch or marker; 0 if it is not known
}

// producerPartitionsPerRequest bounds a shared request. Each partition may list thousands of producers.
const producerPartitionsPerRequest = 500

// Producers returns the producers of a topic's partitions, ordered by partition and id.
func (a *Admin) Producers(ctx context.Context, topic string, partitions int32) (all []Producer, err error) {
	item := topicPartitions{topic, allPartitions(partitions)}
	described, err := a.topicReads.producers.ask(ctx, item, coalesce.Traits{Weight: item.weight()})
	if err != nil {
		return nil, fmt.Errorf("ask for the producers of %s: %w", topic, err)
	}
	for _, n := range item.partitions {
		p := described[partitionKey{topic, n}]
		if err := codeError(p.ErrorCode, p.ErrorMessage); err != nil {
			return nil, fmt.Errorf("ask for the producers of %s/%d: %w", topic, n, err)
		}
		for _, pr := range p.ActiveProducers {
			all = append(all, Producer{n, pr.ProducerID, int16(pr.ProducerEpoch), pr.LastSequence, pr.CoordinatorEpoch, pr.CurrentTxnStartOffset, pr.LastTimestamp})
		}
	}
	return sortProducers(all), nil
}

// describedProducers is a response to DescribeProducers, by partition.
type describedProducers map[partitionKey]kmsg.DescribeProducersResponseTopicPartition

func requestProducers(ctx context.Context, to kmsg.Requestor, items []topicPartitions) (describedProducers, error) {
	req := kmsg.NewPtrDescribeProducersRequest()
	for topic, partitions := range partitionsByTopic(items) {
		req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: partitions})
	}

	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	described := make(describedProducers)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			described[partitionKey{t.Topic, p.Partition}] = p
		}
	}
	return described, nil
}

func sortProducers(all []Producer) []Producer {
	slices.SortFunc(all, func(a, b Producer) int { return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.ID, b.ID)) })
	return all
}

// UnknownProducer is the id of a producer whose open transaction has only deleted records, on a broker without
// DescribeProducers.
const UnknownProducer = -1

// OpenProducers returns the producers that have an open transaction in a topic.
func (a *Admin) OpenProducers(ctx context.Context, topic string, partitions int32) ([]Producer, error) {
	all, err := a.Producers(ctx, topic, partitions)
	if errors.Is(err, ErrUnsupported) {
		return a.openProducersFromLog(ctx, topic, partitions)
	}
	return slices.DeleteFunc(all, func(p Producer) bool { return p.OpenFrom < 0 }), err
}

// Coordinated is a transaction whose markers the broker's own coordinator will write.
type Coordinated struct {
	ID        string // the transactional id
	Decided   bool
	timeoutMs int32
}

// CoordinatedTransactions returns the unfinished transactions that have added a partition of a topic.
func (a *Admin) CoordinatedTransactions(ctx context.Context, topic string) (all []Coordinated, err error) {
	unfinished, err := a.transactionalIDs(ctx, unfinishedStates...)
	if err != nil {
		return nil, fmt.Errorf("list the broker's transactions: %w", err)
	}
	for _, t := range unfinished {
		if _, added := t.Partitions[topic]; added {
			all = append(all, Coordinated{t.Name, t.State != Ongoing, t.TimeoutMs})
		}
	}
	return all, nil
}

// AbortOpen returns when a topic has no open transaction. The broker's coordinator is made to abort the transactions that it
// knows, in all their topics; otherwise it would write a second marker at their timeout. Prepared commits complete. Hanging
// transactions get an abort marker directly, although they may have been committed, so only the operator may ask for this.
func (a *Admin) AbortOpen(ctx context.Context, topic string, partitions int32) error {
	ctx, cancel := context.WithTimeout(ctx, 4*adminTimeout)
	defer cancel()
	err := await(ctx, func() (bool, error) {
		coordinated, err := a.CoordinatedTransactions(ctx, topic)
		for _, t := range coordinated {
			if err == nil && !t.Decided {
				err = a.fence(ctx, t)
			}
		}
		if err != nil || len(coordinated) > 0 {
			return false, err
		}
		open, err := a.OpenProducers(ctx, topic, partitions)
		for _, p := range open {
			if err == nil {
				err = a.abortHanging(ctx, topic, p)
			}
		}
		return len(open) == 0, err
	})
	if err != nil {
		return fmt.Errorf("abort the open transactions of %s: %w", topic, err)
	}
	return nil
}

// fence sends InitProducerId for a transactional id, which makes the coordinator abort its open transaction.
func (a *Admin) fence(ctx context.Context, t Coordinated) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID = &t.ID
	req.TransactionTimeoutMillis = t.timeoutMs
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	return await(ctx, func() (bool, error) { // the coordinator may still load the id
		resp, err := req.RequestWith(ctx, a.logs.caller)
		if err == nil && resp.ErrorCode != kerr.ConcurrentTransactions.Code { // with that code the abort has begun
			err = codeError(resp.ErrorCode, nil)
		}
		return err == nil, err
	})
}

// abortHanging writes an abort marker with the producer's epochs. An unknown coordinator epoch is found by counting up:
// too high a value would fence the broker's own coordinator.
func (a *Admin) abortHanging(ctx context.Context, topic string, p Producer) error {
	if p.ID == UnknownProducer {
		return fmt.Errorf("%w: DescribeProducers, for a transaction in partition %d whose records are deleted", ErrUnsupported, p.Partition)
	}

	a.cfg.Logger.Warn("aborting a hanging transaction, which may have been committed", "topic", topic, "partition", p.Partition, "producer", p.ID, "offset", p.OpenFrom)
	for p.CoordinatorEpoch = max(p.CoordinatorEpoch, 0); ; p.CoordinatorEpoch++ {
		if err := a.writeMarker(ctx, topic, p, false); !HasCode(err, kerr.TransactionCoordinatorFenced) {
			return err
		}
	}
}

// CommitHanging writes the commit marker of a transaction that the cluster has committed, and that is still open on the broker.
func (a *Admin) CommitHanging(ctx context.Context, topic string, p Producer) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	p.CoordinatorEpoch = max(p.CoordinatorEpoch, int32(p.Epoch)) // as in the first attempt of partlog.Writer.MarkerEpochs
	return a.writeMarker(ctx, topic, p, true)
}

func (a *Admin) writeMarker(ctx context.Context, topic string, p Producer, commit bool) error {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: p.ID, ProducerEpoch: p.Epoch, CoordinatorEpoch: p.CoordinatorEpoch, Committed: commit,
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{p.Partition}}}}}
	resp, err := req.RequestWith(ctx, once{a.logs.caller})
	if err != nil {
		return err
	}
	for _, m := range resp.Markers {
		for _, t := range m.Topics {
			for _, answer := range t.Partitions {
				err = cmp.Or(err, codeError(answer.ErrorCode, nil))
			}
		}
	}
	return err
}
