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
	v := r.Cluster.View()
	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()
	allowed := r.May().LogEnds(ctx, client.TopicNames(req))
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	client.Outline(resp, req)
	for i, t := range req.Topics {
		for j, asked := range t.Partitions {
			p := &resp.Topics[i].Partitions[j]
			topic, code := v.Serves(t.Topic, asked.Partition)
			if r.Version >= 3 && req.ReplicaID >= 0 {
				code = kerr.InvalidRequest.Code
			}
			code = cmp.Or(allowed.Of(t.Topic).Code(kerr.NotLeaderForPartition), code)
			if code == 0 {
				end, err := r.Cluster.EndOffset(ctx, topic, asked.Partition, s.cfg.LinearizableReads)
				if err != nil {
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
