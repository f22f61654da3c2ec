package groupapi

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// ShareGroupHeartbeat 1: members of share groups (KIP-932) join, leave and get partitions by it. Deviation from
// Kafka: the first response has the assignment.
func shareGroupHeartbeat(r *client.Request, req *kmsg.ShareGroupHeartbeatRequest) (kmsg.Response, error) {
	c, code := coordinatorFor(r, rights.Read, req.GroupID)
	if code == 0 {
		code = describeTopicsCode(r, req.SubscribedTopicNames)
	}
	if code != 0 {
		return client.CodeResponse(req, code), nil
	}
	c.ShareHeartbeat(req, sender(r), func(resp *kmsg.ShareGroupHeartbeatResponse) {
		if resp.ErrorMessage != nil {
			resp.ErrorMessage = kafkawire.Message(*resp.ErrorMessage)
		}
		r.Reply(resp)
	})
	return nil, nil
}

// ShareGroupDescribe 1.
func shareGroupDescribe(r *client.Request, req *kmsg.ShareGroupDescribeRequest) (kmsg.Response, error) {
	names := client.Distinct(req.GroupIDs)
	c, code := coordinatorHere(r)
	allowed := groupPermissions(r, code, rights.Describe, names)
	operations := groupOperations(r, req.IncludeAuthorizedOperations && code == 0, names)
	resp := kmsg.NewPtrShareGroupDescribeResponse()
	for _, name := range names {
		g, p := describeShare(r, c, name, allowed(name))
		g.AuthorizedOperations = operations(name)
		if p != nil {
			g = kmsg.ShareGroupDescribeResponseGroup{GroupID: name, AuthorizedOperations: rights.NoOperations}
			g.ErrorCode, g.ErrorMessage = p.Wire()
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// describeShare describes a share group, unless there is an error code for it.
func describeShare(r *client.Request, c proxy.Coordinator, name string, code int16) (g kmsg.ShareGroupDescribeResponseGroup, p *proxy.KafkaError) {
	if code != 0 || name == "" {
		return g, proxy.ReadError(cmp.Or(code, kerr.InvalidGroupID.Code), nil)
	}
	g, known := c.DescribeShare(name)
	if !known {
		return g, proxy.Errorf(kerr.GroupIDNotFound, "Group %s is not a share group.", name)
	}
	var topics []string
	for _, m := range g.Members {
		for _, t := range m.Assignment.TopicPartitions {
			topics = append(topics, t.Topic)
		}
	}
	return g, proxy.ReadError(describeTopicsCode(r, topics), nil)
}
