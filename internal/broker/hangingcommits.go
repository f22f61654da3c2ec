package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// While a single Kafka broker shuts down, its partitions have no leader. Its coordinator takes them for deleted, and completes a
// commit without their markers. The producer is told that it has committed, so that hanging transaction must not be aborted.

// hanging is an open transaction in one partition that the broker's coordinator will not end.
type hanging struct {
	Producer
	topic string

	// What the coordinator's log says of the last transaction that had this partition and epoch.
	state    kmsg.TransactionState
	decision *kmsg.TxnMetadataValue // has the marker's epoch, the time, and all partitions

	abortedMs int64 // when the last abort with this partition and epoch was decided; 0: never
}

// CompleteCommits writes the commit markers that the broker's coordinator has left out, also those of consumer offsets.
func (a *Admin) CompleteCommits(ctx context.Context) error {
	topics, err := a.Topics(ctx)
	if err != nil {
		return err
	}
	topics = slices.DeleteFunc(topics, func(t TopicInfo) bool { return t.Internal && t.Name != groupsLog })

	found, err := a.hangingCommits(ctx, topics...)
	if err != nil {
		return err
	}

	if err := a.dropPartlyAborted(ctx, found); err != nil {
		return err
	}

	// Offsets come last: without their records, an application would skip its input.
	if i := slices.IndexFunc(topics, func(t TopicInfo) bool { return t.Name == groupsLog }); i >= 0 {
		last := len(topics) - 1
		topics[i], topics[last] = topics[last], topics[i]
	}
	for _, t := range topics {
		if err := a.writeCommits(ctx, t, found); err != nil {
			return fmt.Errorf("complete a committed transaction in %s: %w", t.Name, err)
		}
	}
	return nil
}

func (a *Admin) writeCommits(ctx context.Context, topic TopicInfo, all hangingSet) error {
	commits := slices.DeleteFunc(slices.Collect(maps.Values(all)), func(h *hanging) bool { return h.topic != topic.Name })
	if len(commits) == 0 {
		return nil
	}

	if topic.Name == groupsLog { // its coordinator refuses markers while it loads
		if err := a.awaitGroups(ctx); err != nil {
			return err
		}
	}

	open, err := a.OpenProducers(ctx, topic.Name, topic.Partitions)
	if err != nil {
		return err
	}

	for _, h := range commits {
		if !slices.Contains(open, h.Producer) { // a producer that still runs has gone on
			continue
		}

		p := h.Producer
		p.Epoch = h.decision.ProducerEpoch
		if err := a.endHanging(ctx, topic.Name, p, true); err != nil {
			return err
		}
	}
	return nil
}

// hangingCommits returns the hanging transactions that were committed. Only if some hang does it read the
// coordinator's log, which may be large.
func (a *Admin) hangingCommits(ctx context.Context, topics ...TopicInfo) (hangingSet, error) {
	all, err := a.findHanging(ctx, topics)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	if err := a.readOutcomes(ctx, all); err != nil {
		return nil, fmt.Errorf("a transaction hangs, and %s does not tell whether it was committed: %w; let the node read that topic, "+
			"or abort the transaction with kafka-transactions.sh, which discards its records even if it was committed", transactionsLog, err)
	}

	commits := make(hangingSet)
	for key, h := range all {
		if h.state != kmsg.TransactionStateCompleteCommit {
			continue
		}

		decided, err := a.belongsToDecision(ctx, h)
		if err != nil {
			return nil, err
		}
		if decided {
			commits[key] = h
		}
	}
	return commits, nil
}

type hangingKey struct {
	producer  int64
	topic     string
	partition int32
}

type hangingSet map[hangingKey]*hanging

func (a *Admin) findHanging(ctx context.Context, topics []TopicInfo) (hangingSet, error) {
	ids, err := a.transactionalIDs(ctx, Ongoing)
	if err != nil {
		return nil, err
	}
	byProducer := make(map[int64]TransactionalID, len(ids))
	for _, id := range ids {
		byProducer[id.Producer] = id
	}

	all := make(hangingSet)
	for _, t := range topics {
		open, err := a.OpenProducers(ctx, t.Name, t.Partitions)
		if IsPermanent(err) || errors.Is(err, ErrNoTopic) { // then nothing can abort them either
			continue
		} else if err != nil {
			return nil, err
		}

		for _, p := range open {
			if id := byProducer[p.ID]; id.Epoch != p.Epoch || !slices.Contains(id.Partitions[t.Name], p.Partition) {
				all[hangingKey{p.ID, t.Name, p.Partition}] = &hanging{Producer: p, topic: t.Name}
			}
		}
	}
	return all, nil
}

func (a *Admin) readOutcomes(ctx context.Context, all hangingSet) error {
	info, err := a.Topic(ctx, transactionsLog)
	if errors.Is(err, ErrNoTopic) { // this broker has never coordinated one
		return nil
	} else if err != nil {
		return err
	}
	starts, ends, err := a.reader().LogEnds(ctx, transactionsLog, info.Partitions)
	if err != nil {
		return err
	}

	o := outcomes{all, make(map[string][]*hanging)}
	for n, end := range ends {
		if err := a.reader().Batches(ctx, transactionsLog, n, starts[n], end, eachRecord(o.take)); err != nil {
			return err
		}
	}
	return nil
}

// outcomes follows hanging transactions through the coordinator's log.
type outcomes struct {
	all      hangingSet
	prepared map[string][]*hanging // by the records' key, because CompleteCommit names no partitions
}

func (o outcomes) take(key, value []byte) error {
	if value == nil {
		return nil
	}
	var v kmsg.TxnMetadataValue
	if err := v.ReadFrom(value); err != nil {
		return err
	}

	if v.State == kmsg.TransactionStateCompleteCommit { // until then the coordinator may write the markers itself
		for _, h := range o.prepared[string(key)] {
			h.state = v.State
		}
	}
	delete(o.prepared, string(key))

	for _, t := range v.Topics {
		for _, n := range t.Partitions {
			h := o.all[hangingKey{v.ProducerID, t.Topic, n}]
			if h != nil && v.State == kmsg.TransactionStatePrepareAbort && v.ProducerEpoch == h.Epoch {
				h.abortedMs = v.LastUpdateTimestamp
			}
			if h == nil || !h.isMeant(&v) {
				continue
			}

			h.state, h.decision = v.State, &v
			if v.State == kmsg.TransactionStatePrepareCommit {
				o.prepared[string(key)] = append(o.prepared[string(key)], h)
			}
		}
	}
	return nil
}

// isMeant reports whether a record begins the transaction or decides it. From Kafka 4.0 on, a commit may raise the epoch.
func (h *hanging) isMeant(v *kmsg.TxnMetadataValue) bool {
	if v.State == kmsg.TransactionStateOngoing {
		return v.ProducerEpoch == h.Epoch
	}
	return h.state == kmsg.TransactionStateOngoing && (v.ProducerEpoch == h.Epoch || v.ProducerEpoch == h.Epoch+1)
}
