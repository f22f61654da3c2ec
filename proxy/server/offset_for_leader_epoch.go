package server

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
)

// OffsetForLeaderEpoch 2 to 4.
//
// A client asks where the log of an epoch ended, to see whether its position was truncated.
// Committed records are never truncated, so the answer is the epoch of the request and the log
// end offset. Deviation from Kafka: current leader epochs are not checked; replica ids are
// refused.
func (s *Server) offsetForLeaderEpoch(r *client.Request, req *kmsg.OffsetForLeaderEpochRequest) (kmsg.Response, error) {
	v := r.ViewServing(r.Cluster.View, client.PartitionsOf(req))
	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()
	allowed := r.May().LogEnds(ctx, client.TopicNames(req))
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	client.Outline(resp, req)
	ends := make(map[partitionKey]int64) // each may cost a question to a majority
	for i, t := range req.Topics {
		for j, asked := range t.Partitions {
			p := &resp.Topics[i].Partitions[j]
			topic, code := v.Serves(t.Topic, asked.Partition)
			if r.Version >= 3 && req.ReplicaID >= 0 {
				code = kerr.InvalidRequest.Code
			}
			code = cmp.Or(allowed.Of(t.Topic).Code(kerr.NotLeaderForPartition), code)
			if code == 0 {
				key := partitionKey{t.Topic, asked.Partition}
				end, known := ends[key]
				if !known {
					var err error
					if end, err = r.Cluster.EndOffset(ctx, topic, asked.Partition, s.cfg.LinearizableReads); err != nil {
						end = -1
					}
					ends[key] = end
				}
				if end < 0 {
					code = kerr.NotLeaderForPartition.Code
				} else {
					p.LeaderEpoch, p.EndOffset = asked.LeaderEpoch, end
				}
			}
			p.ErrorCode = code
		}
	}
	return resp, nil
}
