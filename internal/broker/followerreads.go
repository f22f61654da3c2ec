package broker

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// A broker that follows its node responds to fewer requests than a leader does. A Reader finds out by itself, because commands read
// the broker without asking the node.

// endpointSeenFor is how long a Reader takes the broker for a follower without looking again. A leader responds to the same requests.
const endpointSeenFor = 10 * time.Second

// requestOffsetsInAnyRole is requestOffsets for a broker that may lead or follow. A follower never lists its last stable offset.
func (r *Reader) requestOffsetsInAnyRole(ctx context.Context, to kmsg.Requestor, partitions map[string][]int32, query offsetQuery) (listedOffsets, error) {
	if query == stableOffsets {
		return requestOffsets(ctx, to, consumerReplicaID, partitions, query)
	}
	if !r.sawEndpoint.Within(endpointSeenFor) {
		listed, err := requestOffsets(ctx, to, consumerReplicaID, partitions, query)
		if err != nil || !listed.hasNotLeader() {
			return listed, err
		}
		meta, err := requestMetadata(ctx, to, []kmsg.MetadataRequestTopic{})
		if err != nil || listedEndpoint(meta) == nil {
			return listed, err
		}
		r.sawEndpoint.Note()
	}
	return requestOffsets(ctx, to, kafkawire.DebuggingReplicaID, partitions, query)
}

func (l listedOffsets) hasNotLeader() bool {
	for _, partitions := range l {
		for _, p := range partitions {
			if p.ErrorCode == kerr.NotLeaderForPartition.Code {
				return true
			}
		}
	}
	return false
}

// errWatermarkBehind is about a follower that has restarted. It knows only the high watermark of its last checkpoint until its
// leader responds, and hides the records above it.
var errWatermarkBehind = &CodeError{Code: kerr.OffsetNotAvailable.Code, Message: "its high watermark is behind its log"}

// checkWatermark follows a read that found nothing. It returns an error if a follower has records that it does not show yet.
func (r *Reader) checkWatermark(ctx context.Context, want scanRange, highWatermark int64) error {
	end, err := r.listOffset(ctx, logEnds, want.topic, want.partition)
	if err == nil && end > max(want.from, highWatermark) && r.sawEndpoint.Within(endpointSeenFor) {
		return errWatermarkBehind
	}
	return err
}

// followersStableOffset takes the last stable offset from a Fetch at the end of the log.
func (r *Reader) followersStableOffset(ctx context.Context, topic string, partition int32) (int64, error) {
	end, err := r.listOffset(ctx, logEnds, topic, partition)
	if err != nil {
		return 0, err
	}
	got, err := r.fetchBelowWatermark(ctx, scanRange{topic: topic, partition: partition, from: end, maxBytes: 1, committed: true})
	if err == nil && got.HighWatermark < end {
		err = errWatermarkBehind
	}
	return got.LastStableOffset, err
}
