//go:build e2e

package aged

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	requestTimeoutMs = 30_000
	// firstOffset is three years of 1,000 records a second.
	firstOffset = 100_000_000_000
)

type topic struct {
	name       string
	partitions int32
}

func (t topic) all() (partitions []int32) {
	for p := range t.partitions {
		partitions = append(partitions, p)
	}
	return partitions
}

// createAt may be repeated. configs are names and values.
func createAt(ctx context.Context, addr string, t topic, configs ...string) error {
	req := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: requestTimeoutMs}
	req.Topics = append(req.Topics, harness.NewTopic(t.name, t.partitions, configs...))

	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, addr, req)
	if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// create returns when every broker has the topic.
func (c *cluster) create(name string, partitions int32, configs ...string) topic {
	c.T.Helper()
	t := topic{name, partitions}
	c.await("the creation of "+name, func(ctx context.Context) error { return createAt(ctx, c.Node(1).KafkaAddr(), t, configs...) })
	c.awaitReplicas(t)
	return t
}

// createOld is create for a topic that begins at firstOffset, unless that would take fillers. The first broker has
// it, and the others load it. It may be repeated.
func (c *cluster) createOld(name string, partitions int32, configs ...string) topic {
	c.T.Helper()
	if !c.segments {
		return c.create(name, partitions, configs...)
	}

	t := topic{name, partitions}
	if c.Node(3).LoadsOf(name) > 0 {
		return t
	}

	c.Node(1).Broker.Seed(c.T, harness.OldTopic{Name: name, Partitions: partitions, Start: firstOffset, Config: configs})
	c.Node(1).Must(c.T, "adopt", name)
	for _, n := range c.Others(1) {
		c.awaitLoad(n, t, 0)
	}
	c.awaitReplicas(t)
	return t
}

// awaitLoad returns when a broker has loaded the topic from segment files more often than before, if it can.
func (c *cluster) awaitLoad(n *harness.Node, t topic, before int) {
	c.T.Helper()
	c.await("the load of "+t.name, func(context.Context) error {
		if c.segments && n.LoadsOf(t.name) <= before {
			return fmt.Errorf("node %d has logged none", n.ID)
		}
		return nil
	})
}

// delete may be called from any goroutine.
func (c *cluster) delete(t topic) error {
	return c.retry(func(ctx context.Context) error {
		req := &kmsg.DeleteTopicsRequest{Version: 4, TimeoutMillis: requestTimeoutMs, TopicNames: []string{t.name}}
		resp, err := harness.RawCall[*kmsg.DeleteTopicsResponse](ctx, c.Node(1).KafkaAddr(), req)
		if err != nil || resp.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
}

// deleteRecords deletes each partition's records below its offset.
func (c *cluster) deleteRecords(t topic, below []int64) {
	c.T.Helper()
	asked := kmsg.DeleteRecordsRequestTopic{Topic: t.name}
	for p, offset := range below {
		asked.Partitions = append(asked.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: int32(p), Offset: offset})
	}

	client, err := kgo.NewClient(harness.ClientOpts([]string{c.Node(1).KafkaAddr()})...)
	c.must(err)
	defer client.Close()

	c.await("DeleteRecords", func(ctx context.Context) error {
		req := &kmsg.DeleteRecordsRequest{TimeoutMillis: requestTimeoutMs, Topics: []kmsg.DeleteRecordsRequestTopic{asked}}
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		for _, p := range resp.Topics[0].Partitions {
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
		return err
	})
}

// brokerEnds returns the log end offsets of a node's broker.
func brokerEnds(ctx context.Context, n *harness.Node, t topic) ([]int64, error) {
	resp, err := harness.RawCall[*kmsg.ListOffsetsResponse](ctx, n.Broker.Addr(), endsRequest(t))
	if err != nil {
		return nil, err
	}
	ends, err := endsIn(resp, t)
	if err != nil {
		return nil, fmt.Errorf("broker %d: %w", n.ID, err)
	}
	return ends, nil
}

// ends returns the log end offsets that clients see. A record is acknowledged at its commit, so every broker may still end lower.
func (c *cluster) ends(t topic) (ends []int64) {
	c.T.Helper()
	client, err := kgo.NewClient(harness.ClientOpts([]string{c.Node(1).KafkaAddr()})...)
	c.must(err)
	defer client.Close()

	c.await("the log end offsets", func(ctx context.Context) error {
		resp, err := endsRequest(t).RequestWith(ctx, client)
		if err != nil {
			return err
		}
		ends, err = endsIn(resp, t)
		return err
	})
	return ends
}

func endsRequest(t topic) *kmsg.ListOffsetsRequest {
	asked := kmsg.ListOffsetsRequestTopic{Topic: t.name}
	for p := range t.partitions {
		asked.Partitions = append(asked.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	return &kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, TimeoutMillis: requestTimeoutMs, Topics: []kmsg.ListOffsetsRequestTopic{asked}}
}

func endsIn(resp *kmsg.ListOffsetsResponse, t topic) ([]int64, error) {
	ends := make([]int64, t.partitions)
	for _, p := range resp.Topics[0].Partitions {
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return nil, fmt.Errorf("%s/%d: %w", t.name, p.Partition, err)
		}
		ends[p.Partition] = p.Offset
	}
	return ends, nil
}

func (c *cluster) configure(t topic, name, value string) {
	c.T.Helper()
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: t.name,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}

	c.await("a change of "+name, func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.IncrementalAlterConfigsResponse](ctx, c.Node(1).KafkaAddr(), req)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	})
}
