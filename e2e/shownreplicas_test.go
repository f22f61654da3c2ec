//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestShownReplicas: a topic is shown with as many replicas as it was created
// with, on every node, also after partitions were added and while a node is down:
// tools that compare what they declared with what there is find no difference.
func TestShownReplicas(t *testing.T) {
	c := harness.NewCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	harness.WaitFor(t, "the feature level", 30*time.Second, func(ctx context.Context) error {
		if lines := c.LogLines("raised the feature level, which every member supports"); len(lines) == 0 {
			return fmt.Errorf("it is not raised")
		}
		return nil
	})
	want := map[string]int{"one": 1, "two": 2, "three": 3, "default": 3, "assigned": 2}
	for topic, factor := range map[string]int16{"one": 1, "two": 2, "three": 3, "default": -1} {
		if err := harness.CreateTopic(ctx, c.Node(1).KafkaAddr(), topic, 3, factor); err != nil {
			t.Fatal(err)
		}
	}
	if err := createAssigned(ctx, c.Node(1).KafkaAddr(), "assigned", []int32{3, 1}, []int32{2, 3}); err != nil {
		t.Fatal(err)
	}
	more := kmsg.NewPtrCreatePartitionsRequest()
	more.SetVersion(3)
	more.TimeoutMillis = 20_000
	part := kmsg.NewCreatePartitionsRequestTopic()
	part.Topic, part.Count = "two", 7
	more.Topics = append(more.Topics, part)
	if resp, err := harness.RawCall[*kmsg.CreatePartitionsResponse](ctx, c.Node(2).KafkaAddr(), more); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("add partitions: %+v, %v", resp, err)
	}
	check := func(nodes []*harness.Node) {
		t.Helper()
		for topic, replicas := range want {
			harness.WaitFor(t, fmt.Sprintf("%d replicas of %s", replicas, topic), 30*time.Second, func(ctx context.Context) error {
				for _, n := range nodes {
					md, err := harness.Metadata(ctx, n.KafkaAddr(), topic)
					if err != nil {
						return err
					}
					for _, p := range md.Topics[0].Partitions {
						if len(p.Replicas) != replicas || !slices.Contains(p.Replicas, p.Leader) || !slices.Contains(p.ISR, p.Leader) {
							return fmt.Errorf("node %d shows partition %d: leader %d, replicas %v, in sync %v", n.ID, p.Partition, p.Leader, p.Replicas, p.ISR)
						}
					}
				}
				return nil
			})
		}
	}
	check(c.Nodes)
	c.KillNode(2)
	check(c.Others(2))
}

// createAssigned creates a topic with an assignment of its partitions.
func createAssigned(ctx context.Context, addr, topic string, assignment ...[]int32) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(5)
	req.TimeoutMillis = 20_000
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = topic, -1, -1
	for i, nodes := range assignment {
		a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
		a.Partition, a.Replicas = int32(i), nodes
		rt.ReplicaAssignment = append(rt.ReplicaAssignment, a)
	}
	req.Topics = append(req.Topics, rt)
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, addr, req)
	if err != nil {
		return err
	}
	if got := resp.Topics[0]; got.ErrorCode != 0 || int(got.ReplicationFactor) != len(assignment[0]) {
		return fmt.Errorf("create topic %s: %s, replication factor %d", topic, harness.TopicError(resp.Topics), got.ReplicationFactor)
	}
	return nil
}
