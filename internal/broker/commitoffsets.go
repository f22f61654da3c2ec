package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/stall"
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
	err = inBatches(ctx, group, offsets, func(some []TopicOffset) error {
		return await(ctx, func() (done bool, err error) { // the broker may still be loading the group
			n, err := a.commitOffsets(ctx, group, some)
			missing += n
			return err == nil, err
		})
	})
	if HasCode(err, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress) {
		err = ErrGroupOccupied
	}
	if err != nil {
		return 0, fmt.Errorf("commit offsets of consumer group %.100q: %w", group, err)
	}
	return missing, nil
}

// Kafka stores a commit or a deletion as one batch, and refuses it above message.max.bytes. Each offset is a record with its group and topic.
const (
	commitBytes       = 64 << 10
	offsetRecordBytes = 64 // without the names and the metadata
)

// inBatches calls send with as many offsets at a time as fit into a batch, until it fails.
func inBatches(ctx context.Context, group string, offsets []TopicOffset, send func([]TopicOffset) error) error {
	for len(offsets) > 0 {
		count := offsetsPerCommit(group, offsets)
		if err := send(offsets[:count]); err != nil {
			return err
		}
		stall.Progress(ctx)
		offsets = offsets[count:]
	}
	return nil
}

// offsetsPerCommit returns how many of the first offsets go into one request, which is at least one.
func offsetsPerCommit(group string, offsets []TopicOffset) int {
	size := 0
	for i, o := range offsets {
		if size >= commitBytes {
			return i
		}
		size += offsetRecordBytes + len(group) + len(o.Topic) + len(o.Metadata)
	}
	return len(offsets)
}

func (a *Admin) commitOffsets(ctx context.Context, group string, offsets []TopicOffset) (missing int, err error) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	req.Generation = -1
	req.RetentionTimeMillis = -1
	indexes := make(map[string]int)
	for _, o := range offsets {
		i, known := indexes[o.Topic]
		if !known {
			i = len(req.Topics)
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: o.Topic})
			indexes[o.Topic] = i
		}
		// No leader epoch: the broker's epochs differ from the cluster's, so a consumer would detect a truncation.
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition = o.Partition
		p.Offset = o.Offset
		p.Metadata = &o.Metadata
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
