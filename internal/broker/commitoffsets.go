package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrGroupOccupied is returned when a consumer group has members. Then only they may
// commit.
var ErrGroupOccupied = errors.New("the consumer group has members")

// TopicOffset is the offset that a consumer group is to commit for one partition.
type TopicOffset struct {
	Topic     string
	Partition int32
	Offset    int64
	Metadata  string
}

// CommitOffsets commits offsets for a consumer group without members. It leaves out
// partitions that the broker does not have, and returns their number.
func (a *Admin) CommitOffsets(ctx context.Context, group string, offsets []TopicOffset) (missing int, err error) {
	err = await(ctx, func() (done bool, err error) { // the broker may still be loading the group
		missing, err = a.commitOffsets(ctx, group, offsets)
		return err == nil, err
	})
	if HasCode(err, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress) {
		err = ErrGroupOccupied
	}
	if err != nil {
		return 0, fmt.Errorf("commit offsets of consumer group %.100q: %w", group, err)
	}
	return missing, nil
}

func (a *Admin) commitOffsets(ctx context.Context, group string, offsets []TopicOffset) (missing int, err error) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation, req.RetentionTimeMillis = group, -1, -1
	indexes := make(map[string]int)
	for _, o := range offsets {
		i, known := indexes[o.Topic]
		if !known {
			i = len(req.Topics)
			req.Topics, indexes[o.Topic] = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: o.Topic}), i
		}
		// No leader epoch: the broker's epochs differ from the cluster's, so a consumer would detect a truncation.
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset, p.Metadata = o.Partition, o.Offset, &o.Metadata
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, p)
	}
	resp, err := req.RequestWith(ctx, a.caller)
	if err != nil {
		return 0, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == kerr.UnknownTopicOrPartition.Code {
				missing++
				continue
			}
			if err := codeError(p.ErrorCode, nil); err != nil {
				return 0, err
			}
		}
	}
	return missing, nil
}
