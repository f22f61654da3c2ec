package adminapi

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// CreatePartitions 0 to 3.
//
// The response is sent when the Raft groups have the new partitions. Deviation from Kafka: a manual assignment is validated, but
// not followed.
func createPartitions(r *client.Request, req *kmsg.CreatePartitionsRequest) (kmsg.Response, error) {
	ctx, cancel := withTimeout(r, req.TimeoutMillis)
	defer cancel()
	topics, repeated := client.OnceEach(req.Topics, func(t *kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	req.Topics = topics
	awaitExpected(ctx, r, topics, checkNewPartitions)
	v := r.ViewFor(ctx, func(v *proxy.View) bool {
		return !slices.ContainsFunc(topics, func(t kmsg.CreatePartitionsRequestTopic) bool { return checkNewPartitions(v, &t) != nil })
	})
	resp := kmsg.NewPtrCreatePartitionsResponse()
	client.Outline(resp, req)
	allowed := r.May().Topics(ctx, client.TopicNames(req))
	problems := make([]*proxy.KafkaError, len(topics))
	total := 0
	for i := range topics {
		t := &topics[i]
		problems[i] = cmp.Or(allowed.May(rights.Alter, t.Topic).Problem(), checkNewPartitions(v, t))
		if repeated[t.Topic] {
			problems[i] = repeatedTopic
		}
		if problems[i] != nil {
			continue
		}
		if added := int(t.Count) - len(v.Topics.Named(t.Topic).Partitions); total+added > MaxNewPartitions {
			problems[i] = tooManyPartitions
		} else {
			total += added
		}
	}
	r.Each(len(topics), func(i int) {
		p := problems[i]
		if p == nil && !req.ValidateOnly {
			p = proxy.AsKafkaError(r.Cluster.CreatePartitions(ctx, topics[i].Topic, topics[i].Count))
		}
		resp.Topics[i].ErrorCode, resp.Topics[i].ErrorMessage = p.Wire()
	})
	return resp, nil
}

// checkNewPartitions says what is wrong with raising a topic's number of partitions
// (ReplicationControlManager.createPartitions).
func checkNewPartitions(v *proxy.View, t *kmsg.CreatePartitionsRequestTopic) *proxy.KafkaError {
	topic := v.Topics.Named(t.Topic)
	if topic == nil {
		return v.MissingTopic(t.Topic)
	}
	have := int32(len(topic.Partitions))
	switch {
	case t.Count < have:
		return proxy.Errorf(kerr.InvalidPartitions, "the topic has %d partitions; the number cannot be lowered to %d", have, t.Count)
	case t.Count == have:
		return proxy.Errorf(kerr.InvalidPartitions, "the topic already has %d partitions", have)
	case t.Count-have > MaxNewPartitions:
		return tooManyPartitions
	}
	if t.Assignment != nil && int32(len(t.Assignment)) != t.Count-have {
		return proxy.Errorf(kerr.InvalidReplicaAssignment, "the assignment has %d entries for %d new partitions", len(t.Assignment), t.Count-have)
	}
	return checkWithExpected(v, func(v *proxy.View) *proxy.KafkaError {
		for i, a := range t.Assignment {
			if msg := replicasProblem(v, a.Replicas); msg != "" {
				return proxy.Errorf(kerr.InvalidReplicaAssignment, "new partition %d: %s", i, msg)
			}
		}
		return nil
	})
}
