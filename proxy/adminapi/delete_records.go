package adminapi

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// DeleteRecords 0 to 2.
//
// The partition's log start offset is raised in its Raft group; the response comes when
// this node's broker has deleted the records below.
func deleteRecords(r *client.Request, req *kmsg.DeleteRecordsRequest) (kmsg.Response, error) {
	ctx, cancel := withTimeout(r, req.TimeoutMillis)
	defer cancel()
	// As in Kafka, a topic without partitions is not in the response.
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.DeleteRecordsRequestTopic) bool { return len(t.Partitions) == 0 })
	v := r.ViewServing(r.Cluster.View, client.PartitionsOf(req))
	allowed := r.May().Topics(ctx, client.TopicNames(req))
	resp := kmsg.NewPtrDeleteRecordsResponse()
	client.Outline(resp, req)
	var deletions []func()
	for i, t := range req.Topics {
		for j, asked := range t.Partitions {
			p := &resp.Topics[i].Partitions[j]
			p.LowWatermark = -1 // DeleteRecordsResponse.INVALID_LOW_WATERMARK
			p.ErrorCode = cmp.Or(allowed.May(rights.Delete, t.Topic).Code(kerr.NotLeaderForPartition), deletionCode(r, v, t.Topic, asked))
			if p.ErrorCode != 0 {
				continue
			}
			deletions = append(deletions, func() {
				low := int64(0)
				err := ctx.Err() // nothing more is proposed after the deadline
				if err == nil {
					low, err = r.Cluster.DeleteRecords(ctx, v.Topics.Named(t.Topic), asked.Partition, asked.Offset)
				}
				p.ErrorCode, _ = proxy.AsKafkaError(err).Wire()
				if err == nil {
					p.LowWatermark = low
				}
			})
		}
	}
	r.Each(len(deletions), func(i int) { deletions[i]() })
	return resp, nil
}

// deletionCode returns the error for deleting records up to an offset, or 0 (ReplicaManager.deleteRecordsOnLocalLog).
func deletionCode(r *client.Request, v *proxy.View, topic string, p kmsg.DeleteRecordsRequestTopicPartition) int16 {
	t, code := v.Serves(topic, p.Partition)
	switch {
	case code != 0:
		return code
	case p.Offset < -1:
		return kerr.OffsetOutOfRange.Code
	case !r.Settings.DefaultsKnown():
		return kerr.NotLeaderForPartition.Code
	}
	if policy := r.Settings.Get(t, kafkaconfig.CleanupPolicy); policy != "" && !strings.Contains(policy, "delete") {
		return kerr.PolicyViolation.Code
	}
	return 0
}
