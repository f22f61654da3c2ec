package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/coalesce"
)

// deletionsPerRequest bounds a request in time: an older Kafka syncs a file for each partition before it responds.
const deletionsPerRequest = 500

// DeleteRecords raises a partition's log start offset and returns the new one. offset lies between the log start and the log
// end. If the topic's cleanup.policy does not include delete, the error is ErrPolicy.
//
// The broker writes its log start offsets to disk every 60 s. After a crash the offset may be
// lower again.
func (a *Admin) DeleteRecords(ctx context.Context, topic string, partition int32, offset int64) (start int64, err error) {
	key := partitionKey{topic, partition}
	starts, err := a.recordDeletions.ask(ctx, partitionOffset{key, offset}, coalesce.Traits{Key: key, Weight: 1})
	if err == nil {
		start, err = starts.of(key)
	}
	if err != nil {
		return 0, fmt.Errorf("delete records of %s/%d below offset %d: %w", topic, partition, offset, err)
	}
	return start, nil
}

// partitionOffset is an offset in a partition.
type partitionOffset struct {
	partitionKey
	offset int64
}

// newLogStarts is a response to DeleteRecords, by partition.
type newLogStarts map[partitionKey]kmsg.DeleteRecordsResponseTopicPartition

func (s newLogStarts) of(key partitionKey) (int64, error) {
	p, listed := s[key]
	switch {
	case !listed:
		return 0, fmt.Errorf("%w: DeleteRecords without the partition", ErrMalformed)
	case p.ErrorCode == kerr.PolicyViolation.Code:
		return 0, ErrPolicy
	}
	return p.LowWatermark, codeError(p.ErrorCode, nil)
}

func requestRecordDeletions(ctx context.Context, to kmsg.Requestor, items []partitionOffset) (newLogStarts, error) {
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = int32(adminTimeout / time.Millisecond)
	byTopic := make(map[string][]kmsg.DeleteRecordsRequestTopicPartition)
	for _, o := range items {
		byTopic[o.topic] = append(byTopic[o.topic], kmsg.DeleteRecordsRequestTopicPartition{Partition: o.partition, Offset: o.offset})
	}
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{Topic: topic, Partitions: partitions})
	}

	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	starts := make(newLogStarts, len(items))
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			starts[partitionKey{t.Topic, p.Partition}] = p
		}
	}
	return starts, nil
}

// RefusesDeletion reports whether an error of DeleteRecords means that the broker keeps the records until an operator changes
// the broker or the topic's settings.
func RefusesDeletion(err error) bool {
	return errors.Is(err, ErrPolicy) || errors.Is(err, ErrUnsupported) ||
		HasCode(err, kerr.UnsupportedVersion, kerr.InvalidRequest, kerr.TopicAuthorizationFailed)
}
