package groupapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// OffsetDelete 0.
func offsetDelete(r *client.Request, req *kmsg.OffsetDeleteRequest) (kmsg.Response, error) {
	c, code := coordinatorFor(r, rights.Delete, req.Group)
	if code != 0 {
		return &kmsg.OffsetDeleteResponse{ErrorCode: code}, nil
	}
	v := r.ViewWith(client.PartitionsOf(req))
	resp := deletableOffsets(r, v, req)
	if resp.ErrorCode != 0 {
		return resp, nil
	}
	topics := make([]proxy.TopicOffsets, len(resp.Topics))
	for i, t := range resp.Topics {
		topics[i].Topic = t.Topic
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				topics[i].Partitions = append(topics[i].Partitions, proxy.TopicPartition{Topic: v.Topics.Named(t.Topic).ID, Partition: p.Partition})
			}
		}
	}
	c.DeleteOffsets(req.Group, topics, func(code int16, subscribed map[string]bool) {
		resp.ErrorCode = code
		if code != 0 {
			resp.Topics = nil
		}
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				if subscribed[t.Topic] && t.Partitions[i].ErrorCode == 0 {
					t.Partitions[i].ErrorCode = kerr.GroupSubscribedToTopic.Code
				}
			}
		}
		r.Reply(resp)
	})
	return nil, nil
}

// deletableOffsets prepares the response, with the errors of topics that the client may not read and of partitions that
// do not exist.
func deletableOffsets(r *client.Request, v *proxy.View, req *kmsg.OffsetDeleteRequest) *kmsg.OffsetDeleteResponse {
	allowed := r.May().Topics(r.Context, client.TopicNames(req))
	if allowed.Unknown() != nil { // clients retry only top-level errors
		return &kmsg.OffsetDeleteResponse{ErrorCode: kerr.CoordinatorNotAvailable.Code}
	}
	resp := kmsg.NewPtrOffsetDeleteResponse()
	client.Outline(resp, req)
	for _, t := range resp.Topics {
		denied := allowed.May(rights.Read, t.Topic).Code(kerr.CoordinatorNotAvailable)
		topic := v.Topics.Named(t.Topic)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			p.ErrorCode = denied
			if p.ErrorCode == 0 && !topic.Has(p.Partition) {
				p.ErrorCode = client.MissingPartition(v, t.Topic)
			}
		}
	}
	return resp
}
