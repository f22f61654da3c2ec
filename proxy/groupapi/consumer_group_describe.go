package groupapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/client"
)

// ConsumerGroupDescribe 0 and 1, once every node knows the consumer protocol: the
// members of the consumer groups that use it. DescribeGroups calls these Dead, as Kafka does.
func consumerGroupDescribe(r *client.Request, req *kmsg.ConsumerGroupDescribeRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	for _, name := range req.Groups {
		g := describeEpochs(r, name)
		g.AuthorizedOperations = client.NoOperations
		resp.Groups = append(resp.Groups, g)
	}
	if !req.IncludeAuthorizedOperations {
		return resp, nil
	}
	question := kmsg.NewPtrDescribeGroupsRequest()
	question.Groups, question.IncludeAuthorizedOperations = req.Groups, true
	rights, err := groupRights(r, question)
	if err != nil {
		r.NoteBroker(err)
	}
	for i := range resp.Groups {
		if g := &resp.Groups[i]; g.ErrorCode == 0 && rights[g.Group] != nil {
			g.AuthorizedOperations = rights[g.Group].AuthorizedOperations
		}
	}
	return resp, nil
}

func describeEpochs(r *client.Request, name string) kmsg.ConsumerGroupDescribeResponseGroup {
	refused := kmsg.ConsumerGroupDescribeResponseGroup{Group: name}
	c, code := epochCoordinator(r, client.DescribeGroup, name)
	if code == 0 && name == "" {
		code = kerr.InvalidGroupID.Code
	}
	if refused.ErrorCode = code; code != 0 {
		return refused
	}
	g, known := c.DescribeEpochs(name)
	if !known {
		refused.ErrorCode, refused.ErrorMessage = kerr.GroupIDNotFound.Code, kafkawire.Message("Group "+name+" is not a consumer group.")
		return refused
	}
	var topics []string
	for _, m := range g.Members {
		for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
			topics = append(topics, t.Topic)
		}
	}
	if refused.ErrorCode = topicsHidden(r, topics); refused.ErrorCode != 0 {
		return refused
	}
	return g
}
