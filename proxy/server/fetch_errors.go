package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/upstream"
)

// failed builds the response if the broker gave none. If a long poll ended because some partitions lost their leader
// here, the others are empty, without an error. After any other cause all get NOT_LEADER_OR_FOLLOWER.
func (f *fetchState) failed(cause error) *kmsg.FetchResponse {
	f.r.NoteBroker(cause)
	a := fetchReply{FetchResponse: kmsg.NewPtrFetchResponse()}
	v := f.r.Cluster.View()
	for i := range f.parts {
		p := &f.parts[i]
		if !p.served() {
			continue
		}
		if !errors.Is(cause, upstream.ErrLeadershipLost) || !f.r.stillServes(v, p) {
			a.add(p, kerr.NotLeaderForPartition.Code, unknownEnds)
			continue
		}

		// Send a high watermark: without one librdkafka would conclude that it has reached the end.
		ctx, cancel := context.WithTimeout(f.r.Context, endOffsetTimeout)
		now, known := f.r.endsOf(ctx, p)
		cancel()
		if known {
			a.add(p, 0, now)
		} else {
			a.add(p, kerr.NotLeaderForPartition.Code, unknownEnds)
		}
	}
	return f.addOthers(a.FetchResponse)
}

const endOffsetTimeout = 5 * time.Second

// outOfRange returns the error for an offset that the local broker does not have. OFFSET_OUT_OF_RANGE makes a consumer
// reset its position, so it must be true of the cluster and not only of one broker:
//
//   - Below the log start offset the records are deleted: the error is true.
//   - Up to the cluster's log end offset, or the end of the reserved offsets, the broker only lags: the client retries after OFFSET_NOT_AVAILABLE.
//   - Beyond that the error is true once a majority confirms this leader. A follower cannot know: it may lag.
//
// start is the broker's log start offset if this node serves as a follower, else -1.
func (f *fetchState) outOfRange(p *fetchPart) (code int16, start int64) {
	if p == nil {
		return kerr.NotLeaderForPartition.Code, -1
	}
	ctx, cancel := context.WithTimeout(f.r.Context, endOffsetTimeout)
	defer cancel()
	first, err := f.logStart(ctx, p)
	switch {
	case err != nil:
		return kerr.NotLeaderForPartition.Code, -1
	case p.offset < first && p.followed:
		// Clients go back to the leader, whose log may start earlier, if they see that their
		// offset is below the start and above the high watermark, which is unknown
		// (FetchCollector, rdkafka_fetcher.c).
		return kerr.OffsetOutOfRange.Code, first
	case p.offset < first:
		return kerr.OffsetOutOfRange.Code, -1
	case p.followed, p.offset <= p.reserved.End:
		return kerr.OffsetNotAvailable.Code, -1
	}
	end, err := f.r.Cluster.EndOffset(ctx, p.topic, p.partition, false)
	if err == nil && p.offset > end {
		if !f.r.Cluster.Confirmed(ctx, f.r.Arrived, []proxy.TopicPartition{p.topic.At(p.partition)})[0] {
			return kerr.NotLeaderForPartition.Code, -1
		}
		end, err = f.r.Cluster.EndOffset(ctx, p.topic, p.partition, false)
	}
	switch {
	case err != nil:
		return kerr.NotLeaderForPartition.Code, -1
	case p.offset > end:
		return kerr.OffsetOutOfRange.Code, -1
	}
	return kerr.OffsetNotAvailable.Code, -1
}

// logStart asks the broker for a partition's log start offset, which a Fetch response with OFFSET_OUT_OF_RANGE lacks
// (UnifiedLog.read).
func (f *fetchState) logStart(ctx context.Context, p *fetchPart) (int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.SetVersion(1)
	req.ReplicaID = -1
	asked := kmsg.NewListOffsetsRequestTopicPartition()
	asked.Partition = p.partition
	asked.Timestamp = earliestTimestamp
	asked.CurrentLeaderEpoch = -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: p.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
	resp, err := f.r.AskInternal[*kmsg.ListOffsetsResponse](ctx, req)
	if err != nil {
		return 0, err
	}
	for _, t := range resp.Topics {
		for _, part := range t.Partitions {
			if t.Topic == p.name && part.Partition == p.partition {
				return part.Offset, kerr.ErrorForCode(part.ErrorCode)
			}
		}
	}
	return 0, fmt.Errorf("list offsets of %s/%d: %w", p.name, p.partition, upstream.ErrGarbage)
}

// brokerCode translates the local broker's error about a partition that this node leads. The broker knows nothing of
// the cluster's leaders: "unknown", "not leader" and fenced epochs only mean that it is not ready, so the client must
// retry.
func brokerCode(code int16) int16 {
	switch code {
	case kerr.UnknownTopicOrPartition.Code, kerr.LeaderNotAvailable.Code, kerr.NotLeaderForPartition.Code,
		kerr.ReplicaNotAvailable.Code, kerr.FencedLeaderEpoch.Code, kerr.UnknownLeaderEpoch.Code, kerr.UnknownTopicID.Code:
		return kerr.NotLeaderForPartition.Code
	}
	return code
}
