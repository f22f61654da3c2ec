package groupapi

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// shareOffsetChange is a request that changes share-partitions of a share group without members.
type shareOffsetChange struct {
	proxy.Coordinator
	view    *proxy.View
	allowed rights.Topics
}

func beginShareOffsetChange(r *client.Request, op rights.Operations, group string, topics []string, asked client.Partitions) (c shareOffsetChange, p *proxy.KafkaError) {
	var code int16
	if c.Coordinator, code = coordinatorFor(r, op, group); code != 0 {
		return c, proxy.ReadError(code, nil)
	}
	c.view = r.ViewWith(asked)
	c.allowed = r.May().Topics(r.Context, topics)
	if c.allowed.Unknown() != nil {
		code = kerr.CoordinatorNotAvailable.Code
	}
	return c, proxy.ReadError(code, nil)
}

// find returns the topic of a partition whose share-partition the client may change.
func (c shareOffsetChange) find(topic string, partition int32) (*proxy.Topic, *proxy.KafkaError) {
	t := c.view.Topics.Named(topic)
	denied := c.allowed.May(rights.Read, topic).Problem()
	if denied != nil || !t.Has(partition) {
		return nil, cmp.Or(denied, proxy.ReadError(client.MissingPartition(c.view, topic), nil))
	}
	return t, nil
}

// AlterShareGroupOffsets 0. It creates a share group that does not exist.
func alterShareOffsets(r *client.Request, req *kmsg.AlterShareGroupOffsetsRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	c, problem := beginShareOffsetChange(r, rights.Read, req.GroupID, client.TopicNames(req), client.PartitionsOf(req))
	if problem == nil {
		client.Outline(resp, req)
		starts := make(map[proxy.TopicPartition]int64)
		for i, t := range req.Topics {
			for j, asked := range t.Partitions {
				out := &resp.Topics[i].Partitions[j]
				topic, p := c.find(t.Topic, asked.Partition)
				out.ErrorCode, out.ErrorMessage = p.Wire()
				if p == nil {
					resp.Topics[i].TopicID = topic.KafkaID
					starts[topic.At(asked.Partition)] = asked.StartOffset
				}
			}
		}
		problem = c.AlterShareOffsets(req.GroupID, starts, nil)
	}
	resp.ErrorCode, resp.ErrorMessage = problem.Wire()
	if problem != nil {
		resp.Topics = nil
	}
	return resp, nil
}

// DeleteShareGroupOffsets 0. Deviation from Kafka: a topic that the share group does not have is no error.
func deleteShareOffsets(r *client.Request, req *kmsg.DeleteShareGroupOffsetsRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	names := client.Distinct(client.TopicNames(req))
	c, problem := beginShareOffsetChange(r, rights.Delete, req.GroupID, names, func(yield func(string, int32) bool) {
		for _, name := range names {
			if !yield(name, 0) {
				return
			}
		}
	})
	if problem == nil {
		var deleted []uint64
		for _, name := range names {
			out := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: name}
			topic, p := c.find(name, 0)
			out.ErrorCode, out.ErrorMessage = p.Wire()
			if p == nil {
				out.TopicID = topic.KafkaID
				deleted = append(deleted, topic.ID)
			}
			resp.Topics = append(resp.Topics, out)
		}
		if len(deleted) > 0 {
			problem = c.AlterShareOffsets(req.GroupID, nil, deleted)
		}
	}
	resp.ErrorCode, resp.ErrorMessage = problem.Wire()
	if problem != nil {
		resp.Topics = nil
	}
	return resp, nil
}
