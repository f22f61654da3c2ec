package foreigntopics

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

// noteProducers adds the broker's producer state (DescribeProducers), which may include producers whose batches are deleted. If
// that request fails, it is an error only for a topic with transactions.
func (s *Scanner) noteProducers(ctx context.Context, name string, topic uint64, out *Content, read []*partitionScan) error {
	producers, err := s.b.Producers(ctx, name, int32(len(out.Partitions)))
	unsupported := err != nil
	if errors.Is(err, broker.ErrUnsupported) && out.Transactions {
		producers, err = s.b.OpenProducers(ctx, name, int32(len(out.Partitions)))
	}
	if err != nil && out.Transactions {
		return err
	}
	byPartition := make(map[int32][]broker.Producer)
	for _, p := range producers {
		byPartition[p.Partition] = append(byPartition[p.Partition], p)
	}
	for n, r := range read {
		remembered := byPartition[int32(n)]
		if unsupported { // without producer state, a retried batch would be appended twice
			remembered = r.senders.producersFromLog(int32(n))
		}
		r.senders.keepOnly(remembered)
		out.Senders = append(out.Senders, r.senders.batches(int32(n), remembered))
	}
	for _, p := range producers {
		if p.Partition < 0 || int(p.Partition) >= len(out.Partitions) {
			continue
		}
		sender := partlog.Sender{Producer: p.ID, Epoch: p.Epoch, Last: p.LastSequence}
		out.IDTaken = out.IDTaken || !unsupported && sender.InTheWay(topic, out.Partitions[p.Partition].End)
		if p.OpenFrom >= 0 && out.Open == "" {
			out.Transactions = true
			out.Open = fmt.Sprintf("producer %d has an open transaction in partition %d, from offset %d on, which no coordinator knows and which may have been committed", p.ID, p.Partition, p.OpenFrom)
		}
	}
	coordinated, err := s.b.CoordinatedTransactions(ctx, name)
	if err != nil && out.Transactions {
		return err
	}
	if len(coordinated) > 0 {
		out.Open = fmt.Sprintf("the transactional id %q has an open transaction in it", coordinated[0].ID)
	} else if i := slices.IndexFunc(producers, func(p broker.Producer) bool { return p.ID == broker.UnknownProducer }); i >= 0 {
		out.Cause = CauseHangingTransaction
		out.Problem = fmt.Sprintf("partition %d has a hanging transaction below offset %d, whose producer only Kafka 2.8 or later would name", producers[i].Partition, producers[i].OpenFrom)
	}
	return ctx.Err()
}

// AbortOpen aborts the open transactions of a foreign topic.
func (s *Scanner) AbortOpen(ctx context.Context, name string) error {
	info, err := s.b.Topic(ctx, name)
	switch {
	case err != nil:
		return fmt.Errorf("look the topic up: %w", err)
	case info.Internal || s.owner.IsBound(info):
		return fmt.Errorf("topic %s is internal, or already belongs to the cluster", name)
	}
	return s.b.AbortOpen(ctx, name, info.Partitions)
}
