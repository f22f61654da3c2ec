package groupapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// ConsumerGroupHeartbeat 0 and 1, once every node knows the consumer protocol
// (KIP-848): its members join, leave and get partitions by it.
func consumerGroupHeartbeat(r *client.Request, req *kmsg.ConsumerGroupHeartbeatRequest) (kmsg.Response, error) {
	c, code := coordinatorFor(r, rights.Read, req.Group)
	if code == 0 {
		code = describeTopicsCode(r, req.SubscribedTopicNames)
	}
	if code != 0 {
		return client.CodeResponse(req, code), nil
	}
	visible := func(topics []string) ([]string, int16) {
		allowed := r.May().ListedTopics(r.Context, topics)
		if allowed.Unknown() != nil {
			return nil, kerr.CoordinatorNotAvailable.Code
		}
		return slices.DeleteFunc(topics, func(name string) bool { return !allowed.May(rights.Describe, name).Yes() }), 0
	}
	c.ConsumerHeartbeat(req, sender(r), visible, func(resp *kmsg.ConsumerGroupHeartbeatResponse) {
		if resp.ErrorMessage != nil {
			resp.ErrorMessage = kafkawire.Message(*resp.ErrorMessage)
		}
		r.Reply(resp)
	})
	return nil, nil
}

// describeTopicsCode returns 0 if the client may describe all of the topics, else the error code.
func describeTopicsCode(r *client.Request, topics []string) int16 {
	return r.May().Topics(r.Context, topics).MayAll(rights.Describe, topics).Code(kerr.CoordinatorNotAvailable)
}
