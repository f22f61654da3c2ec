package server

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/adminapi"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// maxDescribedPartitions is Kafka's max.request.partition.size.limit.
const maxDescribedPartitions = adminapi.MaxDescribedPartitions

// errCatalogUnknown is the cause when a topic may exist without this node knowing it.
var errCatalogUnknown = errors.New("this node has not heard from the catalog's leader yet")

// DescribeTopicPartitions 0.
//
// It is Metadata in pages. Deviations from Kafka: leader epochs are those of Metadata, and there are no eligible leader
// replicas (KIP-966). Clients treat a topic's error as final. So if this node does not know a topic yet, or the
// authorization probe fails, the connection is closed, and the client retries.
func describeTopicPartitions(r *request, req *kmsg.DescribeTopicPartitionsRequest) (kmsg.Response, error) {
	if err := r.AwaitStart(); err != nil {
		return nil, err
	}
	v := r.viewToList(func(*proxy.View) ([]string, bool) { return client.TopicNames(req), len(req.Topics) == 0 })
	names, valid := r.describedTopics(v, req)
	if !valid {
		return invalidCursor(req), nil
	}
	all := len(req.Topics) == 0
	isUncertain := func(name string) bool {
		_, isRewritten := v.Adoption.Rewritten[name]
		return v.Shown(name) == nil && !isRewritten && v.MayLack(name)
	}
	if !all && slices.ContainsFunc(names, isUncertain) {
		return nil, r.CloseAfterReply(errCatalogUnknown)
	}
	allowed := r.mayDescribe(names, all)
	if err := allowed.Unknown(); err != nil {
		return nil, r.BrokerFailed(err)
	}
	page := &topicPage{allowed: allowed, view: v, nodes: v.LiveNodes(r.Listener), cursor: req.Cursor,
		left: max(1, min(maxDescribedPartitions, int(req.ResponsePartitionLimit))), resp: kmsg.NewPtrDescribeTopicPartitionsResponse()}
	var denied []kmsg.DescribeTopicPartitionsResponseTopic // they follow the others
	for _, name := range names {
		switch may := allowed.May(rights.Describe, name); {
		case may.Yes():
			page.add(name)
		case !all:
			code := may.Code(kerr.LeaderNotAvailable)
			denied = append(denied, kmsg.DescribeTopicPartitionsResponseTopic{Topic: new(name), ErrorCode: code, AuthorizedOperations: rights.NoOperations})
		}
	}
	page.resp.Topics = append(page.resp.Topics, denied...)
	return page.resp, r.RedirectIfOutOfTouch(v)
}

// describedTopics returns the request's distinct topics, sorted, starting at the cursor. valid is false for a bad cursor.
func (r *request) describedTopics(v *proxy.View, req *kmsg.DescribeTopicPartitionsRequest) (names []string, valid bool) {
	if len(req.Topics) == 0 {
		names = r.allTopics(v)
	} else {
		names = client.TopicNames(req)
		slices.Sort(names)
		names = slices.Compact(names)
	}
	if req.Cursor == nil {
		return names, true
	}
	from, found := slices.BinarySearch(names, req.Cursor.Topic)
	return names[from:], req.Cursor.Partition >= 0 && (found || len(req.Topics) == 0)
}

// invalidCursor refuses a request as Kafka does
// (DescribeTopicPartitionsRequest.getErrorResponse).
func invalidCursor(req *kmsg.DescribeTopicPartitionsRequest) *kmsg.DescribeTopicPartitionsResponse {
	resp := kmsg.NewPtrDescribeTopicPartitionsResponse()
	for _, t := range req.Topics {
		rt := kmsg.NewDescribeTopicPartitionsResponseTopic()
		rt.Topic = new(t.Topic)
		rt.ErrorCode = kerr.InvalidRequest.Code
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// topicPage is a response of a bounded number of partitions.
type topicPage struct {
	allowed rights.Topics
	view    *proxy.View
	nodes   map[int32]proxy.Endpoint
	cursor  *kmsg.DescribeTopicPartitionsRequestCursor
	left    int // partitions that there is room for
	resp    *kmsg.DescribeTopicPartitionsResponse
}

// add describes a topic as far as there is room. The next cursor says where to go on.
func (p *topicPage) add(name string) {
	if p.resp.NextCursor != nil {
		return
	}
	next := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	next.Topic = name
	if p.left == 0 {
		p.resp.NextCursor = &next
		return
	}
	shown := metadataTopic(p.view, p.nodes, name, nil)
	rt := kmsg.NewDescribeTopicPartitionsResponseTopic()
	rt.Topic = shown.Topic
	rt.TopicID = shown.TopicID
	rt.ErrorCode = shown.ErrorCode
	rt.IsInternal = shown.IsInternal
	rt.AuthorizedOperations = p.allowed.Operations(name)
	from := 0
	if p.cursor != nil && p.cursor.Topic == name {
		from = min(int(p.cursor.Partition), len(shown.Partitions))
	}
	to := min(len(shown.Partitions), from+p.left)
	for _, mp := range shown.Partitions[from:to] {
		// As in Kafka, a partition without a leader has leader -1 and no error.
		rt.Partitions = append(rt.Partitions, kmsg.DescribeTopicPartitionsResponseTopicPartition{
			Partition: mp.Partition, LeaderID: mp.Leader, LeaderEpoch: mp.LeaderEpoch,
			Replicas: mp.Replicas, ISR: mp.ISR, OfflineReplicas: mp.OfflineReplicas,
			EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{}})
	}
	p.resp.Topics = append(p.resp.Topics, rt)
	p.left -= to - from
	if to < len(shown.Partitions) {
		next.Partition = int32(to)
		p.resp.NextCursor = &next
	}
}
