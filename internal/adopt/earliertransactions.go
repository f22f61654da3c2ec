package adopt

import (
	"context"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/adopt/decisions"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
)

// An earlier cluster has stored its commit decisions on the broker. They stay there until every topic is adopted, so a transaction
// gets the same outcome in all its topics, and an interrupted adoption can be repeated.

// EarlierBroker is the local broker, as far as it has the state of an earlier cluster (broker.Admin).
type EarlierBroker interface {
	standalone.TableReader
	decisions.Committer
	Topic(ctx context.Context, name string) (broker.TopicInfo, error)
}

// endOpen finishes the transactions that an earlier cluster has committed in a topic, and aborts the other open ones.
func (b *BrokerTopics) endOpen(ctx context.Context, name string) error {
	if b.finisher == nil {
		return b.foreign.AbortOpen(ctx, name)
	}
	state, err := b.earlier.read(ctx)
	if err != nil {
		return err
	}
	info, err := b.finisher.Topic(ctx, name)
	if err != nil {
		return fmt.Errorf("look the topic up: %w", err)
	}
	if t, err := b.foreign.Unbound(ctx, name); err != nil {
		return err
	} else if t != nil { // only the applier writes markers into the cluster's own topics
		if _, _, err := state.Decisions.CommitOpen(ctx, b.finisher, info); err != nil {
			return err
		}
	}
	return b.foreign.AbortOpen(ctx, name)
}

// applyDecisions gives a scanned topic the offsets that an earlier cluster's transactions have committed in it, and says whether its
// open transactions are committed.
func (b *BrokerTopics) applyDecisions(ctx context.Context, name string, c *foreigntopics.Content) error {
	state, err := b.earlier.read(ctx)
	if err != nil || b.finisher == nil {
		return err
	}
	info := broker.TopicInfo{Name: name, UUID: c.KnownAs.ID, Partitions: int32(len(c.Partitions))}
	c.Offsets = withOffsets(c.Offsets, state.Decisions.OffsetsIn(info))
	if c.Open == "" {
		return nil
	}

	committed, undecided, err := state.Decisions.FindOpen(ctx, b.finisher, info)
	if err != nil || len(committed) == 0 {
		return err
	}
	if c.OnlyCommitted = len(undecided) == 0; c.OnlyCommitted {
		c.Open = fmt.Sprintf("a transaction that the earlier cluster has committed lacks its marker in partition %d", committed[0].Partition)
	} else {
		p := undecided[0]
		c.Open = fmt.Sprintf("producer %d has an open transaction in partition %d, from offset %d on, whose commit the broker has not stored", p.ID, p.Partition, p.OpenFrom)
	}
	return nil
}

// withOffsets replaces the coordinator's offsets with the stored ones, which are never older.
func withOffsets(all []fsm.AdoptedOffset, stored []broker.GroupOffset) []fsm.AdoptedOffset {
	type place struct {
		group     string
		partition int32
	}
	replaced := make(map[place]bool)
	for _, o := range stored {
		replaced[place{o.Group, o.Partition}] = true
	}

	all = slices.DeleteFunc(all, func(o fsm.AdoptedOffset) bool { return replaced[place{string(o.Group), o.Partition}] })
	for _, o := range stored {
		all = append(all, fsm.AdoptedOffset{Group: []byte(o.Group), Partition: o.Partition, Offset: o.Offset, Metadata: []byte(o.Metadata)})
	}
	return all
}
