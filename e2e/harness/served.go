//go:build e2e

package harness

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// serves returns an error unless the node serves the partitions. Metadata names it before its broker has created them.
func (n *Node) serves(ctx context.Context, topic string, partitions []int32) error {
	if len(partitions) == 0 {
		return nil
	}

	resp, err := RawCall[*kmsg.ListOffsetsResponse](ctx, n.KafkaAddr(), logStartsRequest(topic, partitions))
	if err != nil {
		return err
	}
	return firstUnserved(resp)
}

func logStartsRequest(topic string, partitions []int32) *kmsg.ListOffsetsRequest {
	t := kmsg.ListOffsetsRequestTopic{Topic: topic}
	for _, p := range partitions {
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -2})
	}

	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = 2
	req.Topics = append(req.Topics, t)
	return req
}

func firstUnserved(resp *kmsg.ListOffsetsResponse) error {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return fmt.Errorf("%s/%d is not served: %w", t.Topic, p.Partition, err)
			}
		}
	}
	return nil
}
