package server

import (
	"slices"

	"lockstep/proxy"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// nameTopics resolves the topic ids of a Produce 13 to names. It removes unknown topics from the request, and returns
// their entries for the response.
func (r *request) nameTopics(req *kmsg.ProduceRequest) []kmsg.ProduceResponseTopic {
	if r.Version < 13 {
		return nil
	}
	ids := make([][16]byte, len(req.Topics))
	for i := range ids {
		ids[i] = req.Topics[i].TopicID
	}
	names, code := r.NamesOf(ids)
	var unknown kmsg.ProduceRequest
	for i, name := range names {
		req.Topics[i].Topic = name
		if name == "" {
			unknown.Topics = append(unknown.Topics, req.Topics[i])
		}
	}
	if len(unknown.Topics) == 0 {
		return nil
	}
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.ProduceRequestTopic) bool { return t.Topic == "" })
	entries := produceOutline(&unknown).Topics
	for _, t := range entries {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = code
		}
	}
	return entries
}

// servesProduce is View.Serves for a producer.
func servesProduce(v *proxy.View, t *kmsg.ProduceRequestTopic, partition int32) (*proxy.Topic, int16) {
	topic, code := v.Serves(t.Topic, partition)
	switch {
	case t.Topic == proxy.OffsetsTopic:
		return nil, kerr.InvalidTopicException.Code
	case topic != nil && t.TopicID != proxy.NoTopicID && t.TopicID != topic.KafkaID: // it was just deleted and recreated
		return nil, kerr.UnknownTopicID.Code
	}
	return topic, code
}
