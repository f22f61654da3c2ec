package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// MarkerSearch returns the broker's result, unless that is a transaction marker that the broker stamped too late. It then returns
// the first record at or after the time. If ctx ends first, the result is an earlier offset.
type MarkerSearch func(ctx context.Context, topic *proxy.Topic, partition int32, ms int64, committed bool, brokers Found) Found

// passMarkers corrects the broker's searches by timestamp in got. They share one deadline, so that the client gets its response in time.
func (s *Server) passMarkers(r *client.Request, req *kmsg.ListOffsetsRequest, got *kmsg.ListOffsetsResponse) {
	times := searchedTimes(req)
	if len(times) == 0 || s.cfg.SearchPastMarker == nil {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()

	v := r.Cluster.View()
	committed := req.IsolationLevel == kafkawire.ReadCommitted
	for _, t := range got.Topics {
		topic := v.Topics[t.Topic]
		for i := range t.Partitions {
			p := &t.Partitions[i]
			ms, searched := times[partitionKey{t.Topic, p.Partition}]
			if !searched || !topic.Has(p.Partition) {
				continue
			}
			if p.ErrorCode == 0 && p.Offset >= 0 {
				found := s.cfg.SearchPastMarker(ctx, topic, p.Partition, ms, committed, Found{Offset: p.Offset, TimestampMs: p.Timestamp})
				p.Offset = found.Offset
				p.Timestamp = found.TimestampMs
			}
		}
	}
}

// searchedTimes returns the timestamps of a request that do not stand for an offset.
func searchedTimes(req *kmsg.ListOffsetsRequest) map[partitionKey]int64 {
	times := make(map[partitionKey]int64)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if p.Timestamp >= 0 {
				times[partitionKey{t.Topic, p.Partition}] = p.Timestamp
			}
		}
	}
	return times
}
