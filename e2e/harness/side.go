//go:build e2e

package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Side is one of the two that are compared: Kafka or Lockstep.
type Side struct {
	Name    string
	Addr    string
	Normal  Normal
	Members map[string]string // what coordinators called the members, by our name
}

// Prepare makes the topics that the requests are about, and has the broker make
// the ones that it keeps for groups.
func (s *Side) Prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	md := kmsg.NewPtrMetadataRequest()
	md.SetVersion(9)
	resp, err := RawCall[*kmsg.MetadataResponse](ctx, s.Addr, md)
	if err != nil {
		return err
	}
	s.Normal.ClusterID = *resp.ClusterID
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(6)
	req.TimeoutMillis = 20_000
	req.Topics = []kmsg.CreateTopicsRequestTopic{
		NewTopic("read", 2), NewTopic("write", 4), NewTopic("once", 14), NewTopic("cut", 6),
		NewTopic("small", 1, "max.message.bytes", "300"), NewTopic("compacted", 1, "cleanup.policy", "compact"),
		NewTopic("grow", 1), NewTopic("recorded", 2), NewTopic("altered", 1, "retention.ms", "86400000"),
	}
	created, err := RawCall[*kmsg.CreateTopicsResponse](ctx, s.Addr, req)
	if err != nil {
		return err
	}
	for _, topic := range created.Topics {
		if topic.ErrorCode != 0 {
			return fmt.Errorf("create %s on %s: %s", topic.Topic, s.Name, CodeName(topic.ErrorCode))
		}
		if err := s.Served(ctx, topic.Topic, topic.NumPartitions); err != nil {
			return err
		}
	}
	if err := s.writeRecords(ctx); err != nil {
		return err
	}
	if err := s.coordinated(ctx); err != nil {
		return err
	}
	return WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error {
		find := kmsg.NewPtrFindCoordinatorRequest() // it makes a broker create what it keeps groups in
		find.CoordinatorKey = "first"
		if _, err := RawCall[*kmsg.FindCoordinatorResponse](ctx, s.Addr, find); err != nil {
			return err
		}
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.SetVersion(8)
		commit.Group, commit.Generation = "first", -1
		commit.Topics = CommitOf("read", 0, 1)
		resp, err := RawCall[*kmsg.OffsetCommitResponse](ctx, s.Addr, commit)
		if err == nil && resp.Topics[0].Partitions[0].ErrorCode != 0 {
			err = errors.New(CodeName(resp.Topics[0].Partitions[0].ErrorCode))
		}
		return err
	})
}

// writeRecords fills the topics that requests read and delete records from.
func (s *Side) writeRecords(ctx context.Context) error {
	for _, topic := range []string{"read", "cut"} {
		for p := range int32(6) {
			for range 3 {
				if topic == "read" && p > 0 {
					continue
				}
				if _, code, _, err := RawProduceBytes(ctx, s.Addr, topic, p, FixedBatch("one", "two", "three").Fixed(nil), 20*time.Second); err != nil || code != 0 {
					return fmt.Errorf("write to %s on %s: code %d: %w", topic, s.Name, code, err)
				}
			}
		}
	}
	return nil
}

// coordinated has Kafka make what it keeps transactions in, and fetch its first
// producer ids: the first clients to ask would otherwise be told to wait.
func (s *Side) coordinated(ctx context.Context) error {
	return WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.SetVersion(1)
		find.CoordinatorType, find.CoordinatorKey = 1, "transaction"
		resp, err := RawCall[*kmsg.FindCoordinatorResponse](ctx, s.Addr, find)
		if err != nil || s.Name != "kafka" {
			return err
		}
		if resp.ErrorCode != 0 {
			return errors.New(CodeName(resp.ErrorCode))
		}
		producer, err := RawCall[*kmsg.InitProducerIDResponse](ctx, s.Addr, kmsg.NewPtrInitProducerIDRequest())
		if err == nil && producer.ErrorCode != 0 {
			err = errors.New(CodeName(producer.ErrorCode))
		}
		return err
	})
}

// Served returns when a topic's partitions are led, which is a moment after its
// creation is acknowledged.
func (s *Side) Served(ctx context.Context, topic string, partitions int32) error {
	return waitServed(ctx, s.Addr, topic, partitions)
}

// Normal is what must differ between two clusters, and what stands in its place:
//
//   - the port that clients are told, for each side has its own;
//   - the cluster's id;
//   - the random part of the member ids that a coordinator hands out;
//   - the words of an error message, which are for people. Whether there is a
//     message is compared;
//   - topic ids: whether there is one is compared;
//   - the paths of log directories, and how full they are.
//
// Node ids need no place here: both sides are node 1. Timestamps are the requests'
// own. Leader epochs and producer ids are in the table of differences.
type Normal struct {
	Port      int
	ClusterID string
	TopicIDs  map[string][16]byte // of the topics that requests name by them
}
