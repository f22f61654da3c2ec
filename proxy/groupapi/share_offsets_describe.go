package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

type (
	requestedShareGroup = kmsg.DescribeShareGroupOffsetsRequestGroup
	describedShareTopic = kmsg.DescribeShareGroupOffsetsResponseGroupTopic
)

// DescribeShareGroupOffsets 0 and 1. The coordinator asks the partitions' leaders.
func describeShareOffsets(r *client.Request, req *kmsg.DescribeShareGroupOffsetsRequest) (kmsg.Response, error) {
	asked, _ := client.OnceEach(req.Groups, func(g *requestedShareGroup) string { return g.GroupID })
	names := make([]string, len(asked))
	for i := range asked {
		names[i] = asked[i].GroupID
	}
	ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
	defer cancel()
	_, code := coordinatorHere(r)
	if code == 0 {
		code = catalogCode(r.Cluster.UpToDate(ctx))
	}
	allowed := groupPermissions(r, code, rights.Describe, names)
	resp := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	for _, g := range asked {
		out := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.GroupID}
		code := allowed(g.GroupID)
		if code == 0 {
			out.Topics, code = describeShareTopics(ctx, r, g)
		}
		out.ErrorCode, out.ErrorMessage = proxy.ReadError(code, nil).Wire()
		resp.Groups = append(resp.Groups, out)
	}
	return resp, nil
}

// describeShareTopics describes the requested topics or, if the list is null, all that the client may describe.
func describeShareTopics(ctx context.Context, r *client.Request, asked requestedShareGroup) (topics []describedShareTopic, code int16) {
	positions, err := r.Cluster.SharePositions(ctx, asked.GroupID)
	all := asked.Topics == nil
	at := make(map[partition]proxy.SharePosition)
	for _, p := range positions {
		at[partition{p.Topic, p.Partition}] = p
		if !all {
			continue
		}
		if n := len(asked.Topics); n == 0 || asked.Topics[n-1].Topic != p.Topic {
			asked.Topics = append(asked.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: p.Topic})
		}
		last := &asked.Topics[len(asked.Topics)-1]
		last.Partitions = append(last.Partitions, p.Partition)
	}
	var names []string
	for _, t := range asked.Topics {
		names = append(names, t.Topic)
	}
	v := r.Cluster.View()
	allowed := r.May().Topics(ctx, names)
	if err != nil || allowed.Unknown() != nil {
		return nil, kerr.CoordinatorNotAvailable.Code
	}
	for _, t := range asked.Topics {
		may := allowed.May(rights.Describe, t.Topic)
		if all && !may.Yes() {
			continue
		}
		out := describedShareTopic{Topic: t.Topic}
		denied := may.Problem()
		if topic := v.Topics.Named(t.Topic); denied == nil && topic != nil {
			out.TopicID = topic.KafkaID
		}
		for _, n := range client.Distinct(t.Partitions) {
			one := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: n, StartOffset: -1, Lag: -1}
			if p, known := at[partition{t.Topic, n}]; known && denied == nil {
				one.StartOffset = p.Start
				one.Lag = p.Lag
			}
			one.ErrorCode, one.ErrorMessage = denied.Wire()
			out.Partitions = append(out.Partitions, one)
		}
		topics = append(topics, out)
	}
	return topics, 0
}
