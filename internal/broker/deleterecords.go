package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DeleteRecords raises a partition's log start offset and returns the new one. offset lies between the log start and the log
// end. If the topic's cleanup.policy does not include delete, the error is ErrPolicy.
//
// The broker writes its log start offsets to disk every 60 s. After a crash the offset may be
// lower again.
func (a *Admin) DeleteRecords(ctx context.Context, topic string, partition int32, offset int64) (start int64, err error) {
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = int32(adminTimeout / time.Millisecond)
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition, Offset: offset}}}}
	resp, err := req.RequestWith(ctx, a.caller)
	if err == nil {
		start, err = newLogStart(resp, topic, partition)
	}
	if err != nil {
		return 0, fmt.Errorf("delete records of %s/%d below offset %d: %w", topic, partition, offset, err)
	}
	return start, nil
}

func newLogStart(resp *kmsg.DeleteRecordsResponse, topic string, partition int32) (int64, error) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			switch {
			case t.Topic != topic || p.Partition != partition:
			case p.ErrorCode == kerr.PolicyViolation.Code:
				return 0, ErrPolicy
			default:
				return p.LowWatermark, codeError(p.ErrorCode, nil)
			}
		}
	}
	return 0, fmt.Errorf("%w: DeleteRecords without the partition", ErrMalformed)
}

// RefusesDeletion reports whether an error of DeleteRecords means that the broker keeps the records until an operator changes
// the broker or the topic's settings.
func RefusesDeletion(err error) bool {
	return errors.Is(err, ErrPolicy) || errors.Is(err, ErrUnsupported) ||
		HasCode(err, kerr.UnsupportedVersion, kerr.InvalidRequest, kerr.TopicAuthorizationFailed)
}
