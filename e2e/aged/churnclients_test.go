//go:build e2e

package aged

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

var (
	events = topic{"events", 100} // of idempotent producers
	sink   = topic{"sink", 3}     // of transactions and consumer groups
)

// comeAndGo uses each thing once, under a name that never returns.
func (c *cluster) comeAndGo(size int) {
	c.skipWeeks(false)
	for _, kind := range []struct {
		n, atOnce int
		use       func(name string) error
	}{
		{100, 8, c.produceOnce},
		{20, 8, c.transactOnce},
		{20, 100, c.consumeOnce},
		{4, 8, c.useTopicOnce},
		{100, 8, c.connectOnce},
	} {
		c.inParallel(kind.atOnce, size*kind.n, func(i int) error { return kind.use(fmt.Sprintf("once-%d-%d", size, i)) })
	}

	// Each group returns to its leader, so that a node is compared with itself in the same role.
	for i := range size {
		group := i % churnGroups
		c.transfer(group, (group+1)%len(c.Nodes)+1)
		c.transfer(group, group+1)
	}
}

func (c *cluster) transfer(group, to int) {
	c.await("a new leader", func(ctx context.Context) error {
		leaders, err := c.Leaders(ctx)
		if err != nil || leaders[group] == to {
			return err
		}
		_, err = c.Node(1).CLI(ctx, "transfer", "--group", fmt.Sprint(group), "--to", fmt.Sprint(to))
		return err
	})
}

func (c *cluster) newProducer() (id int64, err error) {
	err = c.retry(func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.InitProducerIDResponse](ctx, c.Node(1).KafkaAddr(), &kmsg.InitProducerIDRequest{Version: 1})
		if err != nil {
			return err
		}
		id = resp.ProducerID
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	return id, err
}

func (c *cluster) produceOnce(name string) error {
	id, err := c.newProducer()
	if err != nil {
		return err
	}
	return c.write(events, harness.Batch{ProducerID: id, Values: []string{name}}.Encode(), events.all()...)
}

func (c *cluster) transactOnce(name string) error {
	_, err := c.transact(name, sink, transaction{name, kgo.TryCommit})
	return err
}

// consumeOnce joins a consumer group, commits an offset and leaves.
func (c *cluster) consumeOnce(name string) error {
	ctx, cancel := context.WithTimeout(c.T.Context(), c.patience)
	defer cancel()
	client, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.ConsumerGroup(name), kgo.ConsumeTopics(sink.name),
		kgo.DisableAutoCommit(), kgo.FetchMaxPartitionBytes(KiB))...)
	if err != nil {
		return err
	}
	defer client.Close()

	if err := client.PollFetches(ctx).Err(); err != nil {
		return err
	}
	return client.CommitUncommittedOffsets(ctx)
}

func (c *cluster) useTopicOnce(name string) error {
	t := topic{name, 3}
	if err := c.retry(func(ctx context.Context) error { return createAt(ctx, c.Node(1).KafkaAddr(), t) }); err != nil {
		return err
	}
	if err := c.write(t, noise(KiB), t.all()...); err != nil {
		return err
	}
	return c.delete(t)
}

func (c *cluster) connectOnce(string) error {
	return c.retry(func(ctx context.Context) error {
		for _, addr := range c.Bootstrap() {
			if _, err := harness.Metadata(ctx, addr, sink.name); err != nil {
				return err
			}
		}
		return nil
	})
}

// producersAt counts the producers of those partitions that a node or a broker leads.
func (c *cluster) producersAt(addr string, t topic) (count int) {
	req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: t.name, Partitions: t.all()}}}
	c.await("the producers of "+t.name, func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.DescribeProducersResponse](ctx, addr, req)
		if err != nil {
			return err
		}

		count = 0
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode != 0 && p.ErrorCode != kerr.NotLeaderForPartition.Code {
				return kerr.ErrorForCode(p.ErrorCode)
			}
			count += len(p.ActiveProducers)
		}
		return nil
	})
	return count
}

// remembered is what the cluster knows of clients.
type remembered struct{ producers, transactionalIDs, groups int }

func (c *cluster) remembered() (r remembered) {
	for _, n := range c.Nodes {
		r.producers += c.producersAt(n.KafkaAddr(), events)
		r.transactionalIDs += int(c.metrics(n)["lockstep_transactional_ids"])
		c.await("the consumer groups", func(ctx context.Context) error {
			resp, err := harness.RawCall[*kmsg.ListGroupsResponse](ctx, n.KafkaAddr(), &kmsg.ListGroupsRequest{Version: 2})
			if err != nil {
				return err
			}
			r.groups += len(resp.Groups)
			return kerr.ErrorForCode(resp.ErrorCode)
		})
	}
	return r
}
