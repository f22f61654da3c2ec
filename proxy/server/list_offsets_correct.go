package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// TimeCorrection returns the record that the broker has found by time, unless the broker has searched timestamps that differ between
// replicas. Those are the timestamps of transaction markers, and the hidden ones in a copy of a LogAppendTime batch. It then returns
// the first record at or after the time, or an earlier offset if ctx ends first. ms is negative for MAX_TIMESTAMP.
type TimeCorrection func(ctx context.Context, topic *proxy.Topic, partition int32, ms int64, committed bool, brokers Found) (Found, error)

// correctSearches corrects the broker's searches by timestamp in got. They share one deadline, so that the client gets its response in time.
func (s *Server) correctSearches(r *client.Request, req *kmsg.ListOffsetsRequest, got *kmsg.ListOffsetsResponse) {
	times := searchedTimes(req)
	if len(times) == 0 || s.cfg.CorrectByTime == nil {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()

	v := r.Cluster.View()
	committed := req.IsolationLevel == kafkawire.ReadCommitted
	for _, t := range got.Topics {
		topic := v.Topics.Named(t.Topic)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			ms, searched := times[partitionKey{t.Topic, p.Partition}]
			if !searched || !topic.Has(p.Partition) {
				continue
			}
			if p.ErrorCode != 0 || p.Offset < 0 {
				continue
			}
			found, err := s.cfg.CorrectByTime(ctx, topic, p.Partition, ms, committed, Found{Offset: p.Offset, TimestampMs: p.Timestamp})
			if err != nil {
				failSearch(r, p, err)
				continue
			}
			p.Offset = found.Offset
			p.Timestamp = found.TimestampMs
		}
	}
}

// searchedTimes returns the timestamps of a request that make the broker search by time.
func searchedTimes(req *kmsg.ListOffsetsRequest) map[partitionKey]int64 {
	times := make(map[partitionKey]int64)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if p.Timestamp >= 0 || p.Timestamp == maxTimestamp {
				times[partitionKey{t.Topic, p.Partition}] = p.Timestamp
			}
		}
	}
	return times
}
