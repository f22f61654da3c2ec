//go:build e2e

package shares

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// Finish accepts what is left, until every node as the coordinator shows no lag. Then it reads the topics as a
// consumer does, for the checker to compare. Producers have stopped.
func (g *Group) Finish(ctx context.Context, compacted ...string) error {
	g.stop()
	g.start(1, func(ctx context.Context, s *Session) error {
		if !s.Holds() {
			harness.Pause(ctx, 50*time.Millisecond)
		}
		return s.Fetch(ctx, 500, All(check.Accept))
	})
	defer g.stop()
	var positions map[harness.TopicPartition]Position
	for _, n := range g.c.Serving() {
		if err := harness.WaitUntil(ctx, 200*time.Millisecond, func(ctx context.Context) (err error) {
			positions, err = g.drainedAt(ctx, n)
			return err
		}); err != nil {
			return fmt.Errorf("with node %d as its coordinator: %w", n.ID, err)
		}
	}
	g.stop()
	for p, at := range positions {
		if slices.Contains(compacted, p.Topic) {
			g.log.Add(check.Event{Kind: check.Thinned, Topic: p.Topic, Partition: p.Partition})
		}
		if err := harness.WaitUntil(ctx, 200*time.Millisecond, func(ctx context.Context) error { return g.read(ctx, p, at.Start) }); err != nil {
			return fmt.Errorf("read %v: %w", p, err)
		}
	}
	return nil
}

func (g *Group) drainedAt(ctx context.Context, n *harness.Node) (map[harness.TopicPartition]Position, error) {
	all, err := Positions(ctx, n.KafkaAddr(), Name)
	if errors.Is(err, kerr.NotCoordinator) {
		_, failed := n.CLI(ctx, "transfer", "--group", "0", "--to", fmt.Sprint(n.ID))
		return nil, errors.Join(err, failed)
	}
	for p, at := range all {
		if at.Lag != 0 {
			return nil, fmt.Errorf("%v is at %+v", p, at)
		}
	}
	for _, topic := range g.topics {
		if _, shown := all[harness.TopicPartition{Topic: topic}]; !shown && err == nil {
			return nil, fmt.Errorf("it has no offsets of %s", topic)
		}
	}
	return all, err
}

// read writes the rows of a partition's log.
func (g *Group) read(ctx context.Context, p harness.TopicPartition, end int64) error {
	shown, err := metadata(ctx, g.c.Serving()[0].KafkaAddr(), p.Topic)
	if err != nil {
		return err
	}
	leader, err := g.c.LeaderAddr(ctx, p.Topic, p.Partition, int32(len(shown.Topics[0].Partitions)))
	if err != nil {
		return err
	}
	start, err := harness.ListOffset(ctx, leader, p.Topic, p.Partition, -2)
	if err != nil {
		return err
	}
	for at := start; at < end; {
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.Partition, at, 4<<20
		resp, err := harness.RawCall[*kmsg.FetchResponse](ctx, leader, &kmsg.FetchRequest{Version: 11, ReplicaID: -1, MaxBytes: 4 << 20, IsolationLevel: 1, SessionEpoch: -1,
			Topics: []kmsg.FetchRequestTopic{{Topic: p.Topic, Partitions: []kmsg.FetchRequestTopicPartition{part}}}})
		if err != nil {
			return err
		}
		got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: at, IsolationLevel: kgo.ReadCommitted()}, &resp.Topics[0].Partitions[0], decompressor, nil)
		if got.Err != nil || next == at {
			return errors.Join(fmt.Errorf("nothing at offset %d", at), got.Err)
		}
		for _, r := range got.Records {
			if r.Offset < end {
				g.log.Add(check.Event{Kind: check.Queued, Topic: p.Topic, Partition: p.Partition, Offset: r.Offset, Key: string(r.Key), Tombstone: r.Value == nil, Delivery: &check.Delivery{Sum: sumOf(r)}})
			}
		}
		at = next
	}
	g.log.Add(check.Event{Kind: check.Drained, Topic: p.Topic, Partition: p.Partition, Offset: start, Seq: deliveryLimit})
	return nil
}
