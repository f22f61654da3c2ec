package groupapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// ConsumerGroupDescribe 0 and 1, once every node knows the consumer protocol: the
// members of the consumer groups that use it. DescribeGroups calls these Dead, as Kafka does.
func consumerGroupDescribe(r *client.Request, req *kmsg.ConsumerGroupDescribeRequest) (kmsg.Response, error) {
	req.Groups = client.Distinct(req.Groups)
	c, code := coordinatorHere(r)
	allowed := groupPermissions(r, code, rights.Describe, req.Groups)
	operations := groupOperations(r, req.IncludeAuthorizedOperations && code == 0, req.Groups)
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	for _, name := range req.Groups {
		g := describeConsumer(r, c, name, allowed(name))
		g.AuthorizedOperations = rights.NoOperations
		if g.ErrorCode == 0 {
			g.AuthorizedOperations = operations(name)
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// describeConsumer describes a group of the consumer protocol, unless there is an error code for it.
func describeConsumer(r *client.Request, c proxy.Coordinator, name string, code int16) kmsg.ConsumerGroupDescribeResponseGroup {
	refused := kmsg.ConsumerGroupDescribeResponseGroup{Group: name}
	if code == 0 && name == "" {
		code = kerr.InvalidGroupID.Code
	}
	refused.ErrorCode = code
	if code != 0 {
		return refused
	}
	g, known := c.DescribeConsumer(name)
	if !known {
		refused.ErrorCode = kerr.GroupIDNotFound.Code
		refused.ErrorMessage = kafkawire.Message("Group " + name + " is not a consumer group.")
		return refused
	}
	var topics []string
	for _, m := range g.Members {
		for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
			topics = append(topics, t.Topic)
		}
	}
	refused.ErrorCode = describeTopicsCode(r, topics)
	if refused.ErrorCode != 0 {
		return refused
	}
	return g
}
