package groupapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/coordinator"
	"lockstep/kafkawire"
	"lockstep/proxy/client"
)

// ConsumerGroupHeartbeat 0 and 1, once every node knows the consumer protocol
// (KIP-848): its members join, leave and get partitions by it.
func consumerGroupHeartbeat(r *client.Request, req *kmsg.ConsumerGroupHeartbeatRequest) (kmsg.Response, error) {
	c, code := epochCoordinator(r, client.ReadGroup, req.Group)
	if code == 0 {
		code = topicsHidden(r, req.SubscribedTopicNames)
	}
	if code != 0 {
		return client.AnswerCode(req, code), nil
	}
	h := &coordinator.EpochHeartbeat{ConsumerGroupHeartbeatRequest: req, Client: sender(r),
		Answer: func(resp *kmsg.ConsumerGroupHeartbeatResponse) {
			if resp.ErrorMessage != nil {
				resp.ErrorMessage = kafkawire.Message(*resp.ErrorMessage)
			}
			r.Reply(resp)
		}}
	if !c.Match(h) {
		return nil, nil
	}
	if h.Matches != nil {
		denied := r.DeniedTopics(r.Context, client.OpDescribe, h.Matches.Topics, kerr.CoordinatorNotAvailable.Code)
		for _, code := range denied {
			if code == kerr.CoordinatorNotAvailable.Code { // the broker does not say
				return client.AnswerCode(req, code), nil
			}
		}
		h.Matches.Topics = slices.DeleteFunc(h.Matches.Topics, func(name string) bool { return denied[name] != 0 })
	}
	c.EpochHeartbeat(h)
	return nil, nil
}

// epochCoordinator is coordinatorFor for the consumer protocol.
func epochCoordinator(r *client.Request, op client.GroupOperation, group string) (*coordinator.Coordinator, int16) {
	if !r.Cluster.View().ConsumerProtocol {
		return nil, kerr.CoordinatorNotAvailable.Code
	}
	return coordinatorFor(r, op, group)
}

// topicsHidden returns 0 if the client may see all of the topics, else its error.
func topicsHidden(r *client.Request, topics []string) (code int16) {
	for _, denied := range r.DeniedTopics(r.Context, client.OpDescribe, topics, kerr.CoordinatorNotAvailable.Code) {
		if code = denied; code == kerr.TopicAuthorizationFailed.Code {
			break
		}
	}
	return code
}
