package server

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// OffsetForLeaderEpoch 2 to 4.
//
// A client asks where the log of an epoch ended, to see whether its position was truncated. Only a recovery or a restore
// removes committed records from the end, so the response has the log end offset. A majority confirms that this node
// leads: a consumer that is told of an older end goes back there, and reads records twice. Deviation from Kafka:
// current leader epochs are not checked; replica ids are refused.
func (s *Server) offsetForLeaderEpoch(r *client.Request, req *kmsg.OffsetForLeaderEpochRequest) (kmsg.Response, error) {
	v := r.ViewServing(r.Cluster.View, client.PartitionsOf(req))
	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()
	allowed := r.May().LogEnds(ctx, client.TopicNames(req))
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	client.Outline(resp, req)
	led := make(map[proxy.TopicPartition]*proxy.Topic)
	for i, t := range req.Topics {
		for j, asked := range t.Partitions {
			topic, code := v.Serves(t.Topic, asked.Partition)
			if r.Version >= 3 && req.ReplicaID >= 0 {
				code = kerr.InvalidRequest.Code
			}
			code = cmp.Or(allowed.Of(t.Topic).Code(kerr.NotLeaderForPartition), code)
			if resp.Topics[i].Partitions[j].ErrorCode = code; code == 0 {
				led[topic.At(asked.Partition)] = topic
			}
		}
	}
	ends := confirmedEnds(ctx, r.Cluster, led)
	for i, t := range req.Topics {
		for j, asked := range t.Partitions {
			p := &resp.Topics[i].Partitions[j]
			if p.ErrorCode != 0 {
				continue
			}
			if end, known := ends[partitionKey{t.Topic, asked.Partition}]; known {
				p.LeaderEpoch, p.EndOffset = endOfEpoch(r, v.Topics[t.Topic], asked, end)
			} else {
				p.ErrorCode = kerr.NotLeaderForPartition.Code
			}
		}
	}
	return resp, nil
}

// endOfEpoch returns the epoch and the offset for the response.
func endOfEpoch(r *client.Request, t *proxy.Topic, asked kmsg.OffsetForLeaderEpochRequestTopicPartition, logEnd int64) (epoch int32, end int64) {
	epoch, end = asked.LeaderEpoch, logEnd
	if !t.Imported && epoch > 0 && epoch < t.BatchEpoch(asked.Partition) {
		// The position is in a deleted topic with this name. The consumer would skip the records that the new one already has.
		// Epoch 0 is no evidence of that, because it is the default of clients that do not set an epoch.
		end = r.Cluster.LogStart(t.At(asked.Partition))
	}
	if _, library := r.Producer.Get(); library == client.KafkaPython {
		// Releases 3.0.0 to 3.0.5 fetch nothing until a response has the epoch of Metadata, which no batch has.
		epoch = max(epoch, t.LeaderEpoch(asked.Partition))
	}
	return epoch, end
}

// confirmedEnds returns the log end offsets of the partitions whose leadership a majority confirms.
func confirmedEnds(ctx context.Context, c proxy.Cluster, led map[proxy.TopicPartition]*proxy.Topic) map[partitionKey]int64 {
	ends := make(map[partitionKey]int64, len(led))
	partitions := slices.Collect(maps.Keys(led))
	for i, confirmed := range c.Confirmed(ctx, partitions) {
		if !confirmed {
			continue
		}
		topic, n := led[partitions[i]], partitions[i].Partition
		if end, err := c.EndOffset(ctx, topic, n, false); err == nil {
			ends[partitionKey{topic.Name, n}] = end
		}
	}
	return ends
}
