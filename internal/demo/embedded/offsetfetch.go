package embedded

import (
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kfake responds to OffsetFetch for an unknown group with GROUP_ID_NOT_FOUND. Kafka returns offset -1 and no error, and clients
// rely on that. So a kfake control function responds instead. That leaks each connection's last request, which a demo can afford.
//
// A control function handles whole requests, so it takes a multi-group request only if all groups are unknown.

// allUnknown reports whether kfake knows none of the groups. kfake's own goroutine calls it.
func allUnknown(cluster *kfake.Cluster, req *kmsg.OffsetFetchRequest) bool {
	if req.Version <= 7 {
		return cluster.GroupInfo(req.Group) == nil
	}
	for _, g := range req.Groups {
		if cluster.GroupInfo(g.Group) != nil {
			return false
		}
	}
	return true
}

// nothingCommitted returns offset -1 for each partition. A null list of topics asks for all committed offsets,
// so the response is empty.
func nothingCommitted(req *kmsg.OffsetFetchRequest) *kmsg.OffsetFetchResponse {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	for _, t := range req.Topics { // up to v7
		rt := kmsg.NewOffsetFetchResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetFetchResponseTopicPartition()
			rp.Partition = p
			rp.Offset = -1
			rp.LeaderEpoch = -1
			rp.Metadata = new("")
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	for _, g := range req.Groups { // from v8
		rg := kmsg.NewOffsetFetchResponseGroup()
		rg.Group = g.Group
		for _, t := range g.Topics {
			rt := kmsg.NewOffsetFetchResponseGroupTopic()
			rt.Topic = t.Topic
			rt.TopicID = t.TopicID
			for _, p := range t.Partitions {
				rp := kmsg.NewOffsetFetchResponseGroupTopicPartition()
				rp.Partition = p
				rp.Offset = -1
				rp.LeaderEpoch = -1
				rp.Metadata = new("")
				rt.Partitions = append(rt.Partitions, rp)
			}
			rg.Topics = append(rg.Topics, rt)
		}
		resp.Groups = append(resp.Groups, rg)
	}
	return resp
}
