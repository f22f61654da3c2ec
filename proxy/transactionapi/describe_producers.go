package transactionapi

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

type activeProducer = kmsg.DescribeProducersResponseTopicPartitionActiveProducer

// DescribeProducers 0. The partition's state machine serves it, because brokers never see clients' producer ids. As in
// Kafka, so does a follower. Deviation from Kafka: the coordinator epoch is -1.
func describeProducers(r *client.Request, req *kmsg.DescribeProducersRequest) (kmsg.Response, error) {
	req.Topics = eachOnce(req.Topics)
	allowed := r.May().Topics(r.Context, client.TopicNames(req))
	v := r.ViewServing(r.Cluster.View, client.PartitionsOf(req))
	resp := kmsg.NewPtrDescribeProducersResponse()
	client.Outline(resp, req)
	for _, t := range resp.Topics {
		denied := allowed.May(rights.Read, t.Topic).Code(kerr.NotLeaderForPartition)
		if kafkawire.TopicNameProblem(t.Topic) != "" {
			denied = kerr.InvalidTopicException.Code
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			p.ErrorCode = denied
			if denied == 0 {
				p.ActiveProducers, p.ErrorCode = activeProducers(r, v, t.Topic, p.Partition)
			}
		}
	}
	return resp, nil
}

// eachOnce deduplicates topics and partitions, because each partition's response may be large.
func eachOnce(topics []kmsg.DescribeProducersRequestTopic) (once []kmsg.DescribeProducersRequestTopic) {
	at := make(map[string]int)
	for _, t := range topics {
		if i, seen := at[t.Topic]; seen {
			once[i].Partitions = append(once[i].Partitions, t.Partitions...)
		} else {
			at[t.Topic] = len(once)
			once = append(once, t)
		}
	}
	for i := range once {
		once[i].Partitions = client.Distinct(once[i].Partitions)
	}
	return once
}

func activeProducers(r *client.Request, v *proxy.View, name string, partition int32) ([]activeProducer, int16) {
	if name == proxy.OffsetsTopic {
		return nil, v.ServesOffsets(partition)
	}
	topic, code := v.Serves(name, partition)
	if topic == nil || code != 0 && !slices.Contains(topic.Partitions[partition].Replicas, v.Self) {
		return nil, code
	}
	states, err := r.Transactions.Producers(topic.At(partition))
	if err != nil {
		return nil, kerr.NotLeaderForPartition.Code
	}
	active := make([]activeProducer, len(states))
	for i, s := range states {
		active[i] = activeProducer{ProducerID: s.Producer, ProducerEpoch: int32(s.Epoch), LastSequence: s.LastSequence,
			LastTimestamp: unixMilli(s.LastUsed), CoordinatorEpoch: -1, CurrentTxnStartOffset: s.FirstOffset}
	}
	return active, 0
}

// unixMilli returns -1 for no time.
func unixMilli(t time.Time) int64 {
	if t.IsZero() {
		return -1
	}
	return t.UnixMilli()
}
