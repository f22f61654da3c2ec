//go:build e2e

package harness

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LeaderEndpointID is the broker id under which a node leads its broker's partitions.
const LeaderEndpointID = 2_147_000_000

// followSettings returns the arguments with which a node writes to its broker as E2E_FOLLOW says. An older program has no choice.
func (n *Node) followSettings(t *testing.T) []string {
	t.Helper()
	follow := os.Getenv("E2E_FOLLOW")
	if follow == "" || n.Witness {
		return nil
	}
	binary, err := os.ReadFile(n.Bin)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(binary, []byte(`yaml:"follow"`)) {
		return nil
	}
	return []string{"--set", "broker.follow=" + follow}
}

// FollowsNode reports whether the broker lists its node as a second broker.
func (c *KeptConn) FollowsNode(ctx context.Context) (bool, error) {
	resp, err := c.RoundTrip(ctx, &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{}})
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(resp.(*kmsg.MetadataResponse).Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == LeaderEndpointID }), nil
}

// ListOffsets asks as a consumer does. A broker that follows its node refuses that, and is asked as a debugging tool instead.
func (c *KeptConn) ListOffsets(ctx context.Context, req kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error) {
	req.ReplicaID = -1
	resp, err := c.RoundTrip(ctx, &req)
	if err != nil {
		return nil, err
	}
	listed := resp.(*kmsg.ListOffsetsResponse)
	isRefused := slices.ContainsFunc(listed.Topics, func(t kmsg.ListOffsetsResponseTopic) bool {
		return slices.ContainsFunc(t.Partitions, func(p kmsg.ListOffsetsResponseTopicPartition) bool {
			return p.ErrorCode == kerr.NotLeaderForPartition.Code
		})
	})
	if !isRefused {
		return listed, nil
	}
	if follows, err := c.FollowsNode(ctx); !follows || err != nil {
		return listed, err
	}

	req.ReplicaID = -2
	if resp, err = c.RoundTrip(ctx, &req); err != nil {
		return nil, err
	}
	return resp.(*kmsg.ListOffsetsResponse), nil
}

// readFollower is ReadTo for a broker that follows its node. A client would turn to the leader instead.
func readFollower(ctx context.Context, c *KeptConn, topic string, ends map[int32]int64) (Dump, error) {
	d := Dump{}
	for partition, end := range ends {
		d[partition] = nil
		next, err := ListOffset(ctx, c.Addr, topic, partition, -2)
		for err == nil && next < end {
			var records []*kgo.Record
			records, next, err = c.fetch(ctx, topic, partition, next)
			for _, r := range records {
				if r.Offset < end {
					d[partition] = append(d[partition], Stored{Offset: r.Offset, Value: string(r.Value)})
				}
			}
		}
		if err != nil {
			return nil, fmt.Errorf("read %s/%d from %s with %d records so far: %w", topic, partition, c.Addr, len(d[partition]), err)
		}
	}
	return d, nil
}

func (c *KeptConn) fetch(ctx context.Context, topic string, partition int32, from int64) (records []*kgo.Record, next int64, err error) {
	asked := kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = partition, from, 4<<20
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxWaitMillis = 12, 1, 500
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	resp, err := c.RoundTrip(ctx, req)
	if err != nil {
		return nil, from, err
	}

	got := &resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	fetched, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: from}, got, kgo.DefaultDecompressor(), nil)
	return fetched.Records, next, fetched.Err
}

// WaitFollowing returns when status says that the node's broker follows it, or that it does not.
func (n *Node) WaitFollowing(t *testing.T, want bool) {
	t.Helper()
	WaitFor(t, fmt.Sprint("the way in which node ", n.ID, " writes to its broker"), HealthyWithin, func(ctx context.Context) error {
		status, err := n.Status(ctx)
		if err != nil {
			return err
		}
		for _, other := range status.Nodes {
			got := other.Broker.Profile.Following
			if other.ID == n.ID && (got.Active != want || !want && got.Reason == "") {
				return fmt.Errorf("status says %+v", got)
			}
		}
		return nil
	})
}

// NoTraceOfNode returns an error if the broker's metadata has the node as a broker, or as a replica.
func (b *Broker) NoTraceOfNode(ctx context.Context) error {
	meta, err := RawCall[*kmsg.MetadataResponse](ctx, b.Addr(), &kmsg.MetadataRequest{Version: 9})
	if err != nil {
		return err
	}
	if len(meta.Brokers) != 1 {
		return fmt.Errorf("the broker lists the brokers %+v", meta.Brokers)
	}
	describe := &kmsg.DescribeConfigsRequest{Version: 4}
	for _, topic := range meta.Topics {
		if strings.HasSuffix(*topic.Topic, "-follower") {
			return fmt.Errorf("the broker has the topic %s", *topic.Topic)
		}
		for _, p := range topic.Partitions {
			if !b.is(p.Leader) || len(p.Replicas) != 1 {
				return fmt.Errorf("%s/%d has the leader %d and the replicas %v", *topic.Topic, p.Partition, p.Leader, p.Replicas)
			}
		}
		describe.Resources = append(describe.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: *topic.Topic, ConfigNames: []string{"unclean.leader.election.enable"}})
	}

	described, err := RawCall[*kmsg.DescribeConfigsResponse](ctx, b.Addr(), describe)
	if err != nil {
		return err
	}
	for _, r := range described.Resources {
		if len(r.Configs) != 1 || *r.Configs[0].Value != "false" {
			return fmt.Errorf("topic %s may allow unclean elections: %+v", r.ResourceName, r)
		}
	}
	return nil
}
