package server

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// OffsetForLeaderEpoch 2 to 4.
//
// A client asks where the log of an epoch ended, to see whether its position was truncated. Only a recovery or a restore
// removes committed records from the end, and they reserve those offsets. So the response has the offset of the next record.
// It must not be a deposed leader's: a consumer that is told of an older end goes back there, and reads records twice. Deviation from Kafka: no current leader epoch is
// fenced; replica ids are refused.
func (s *Server) offsetForLeaderEpoch(r *client.Request, req *kmsg.OffsetForLeaderEpochRequest) (kmsg.Response, error) {
	v := r.ViewServing(r.Cluster.View, client.PartitionsOf(req))
	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()
	allowed := r.May().LogEnds(ctx, client.TopicNames(req))
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	client.Outline(resp, req)
	unconfirmed := make(map[proxy.TopicPartition]bool)
	for i, t := range req.Topics {
		for j, asked := range t.Partitions {
			topic, code := v.Serves(t.Topic, asked.Partition)
			if r.Version >= 3 && req.ReplicaID >= 0 {
				code = kerr.InvalidRequest.Code
			}
			code = cmp.Or(allowed.Of(t.Topic).Code(kerr.NotLeaderForPartition), code)
			resp.Topics[i].Partitions[j].ErrorCode = code
			if code == 0 && !s.leaseSuffices(topic, asked) {
				unconfirmed[topic.At(asked.Partition)] = true
			}
		}
	}

	doubtful := slices.Collect(maps.Keys(unconfirmed))
	for i, confirmed := range r.Cluster.Confirmed(ctx, r.Arrived, doubtful) {
		unconfirmed[doubtful[i]] = !confirmed
	}

	for i, t := range req.Topics {
		topic := v.Topics.Named(t.Topic)
		for j, asked := range t.Partitions {
			p := &resp.Topics[i].Partitions[j]
			if p.ErrorCode != 0 {
				continue
			}
			end, err := r.Cluster.EndOffset(ctx, topic, asked.Partition, false)
			if err != nil || unconfirmed[topic.At(asked.Partition)] {
				p.ErrorCode = kerr.NotLeaderForPartition.Code
				continue
			}
			end = max(end, r.Cluster.Reserved(topic.At(asked.Partition)).End)
			p.LeaderEpoch, p.EndOffset = endOfEpoch(r, topic, asked, end)
		}
	}
	return resp, nil
}

// leaseSuffices reports whether the log end offset needs no quorum check. A lease depends on clocks, so the request must also show
// that the client knows no later leader. It cannot show that if epochs do not rise yet, or if the client has set none (-1 or 0).
func (s *Server) leaseSuffices(t *proxy.Topic, asked kmsg.OffsetForLeaderEpochRequestTopicPartition) bool {
	known := asked.CurrentLeaderEpoch
	meaningful := known > 0 && t.Partitions[asked.Partition].EpochRise > 0
	if s.cfg.LinearizableReads || !meaningful || known > t.LeaderEpoch(asked.Partition) {
		return false
	}
	return s.cluster.Leads(t.At(asked.Partition))
}

// endOfEpoch returns the epoch and the offset for the response.
func endOfEpoch(r *client.Request, t *proxy.Topic, asked kmsg.OffsetForLeaderEpochRequestTopicPartition, logEnd int64) (epoch int32, end int64) {
	epoch = asked.LeaderEpoch
	end = logEnd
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

// A consumer that validates is about to add partitions to its Fetch. Two polls for its other partitions would each delay that by
// fetch.max.wait.ms: the one in front of the validation, and the one that the consumer sends before it has handled the responses.

// pollAfterValidation is the time that a consumer gets to handle those responses.
const pollAfterValidation = 50 * time.Millisecond

// hurryValidation ends the first of these polls if it waits in memory. One at the broker runs out.
func (c *conn) hurryValidation() {
	fetches := &c.clientState.fetches
	fetches.validates = true
	if poll := fetches.poll; poll != nil {
		close(poll.expire)
		<-poll.done
		fetches.poll = nil
	}
}

// shortenAfterValidation limits the second of these polls. It returns the request's new max_wait_ms.
func shortenAfterValidation(r *request, maxWaitMs int32) int32 {
	fetches := &r.c.clientState.fetches
	if !fetches.validates {
		return maxWaitMs
	}
	fetches.validates = false
	return setMaxWait(r, min(asWait(maxWaitMs), pollAfterValidation))
}
