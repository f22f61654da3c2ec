//go:build e2e

package protocol

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	maps.Copy(scripts, map[int16]func(*recorder){
		int16(kmsg.ElectLeaders):               electLeadersScript,
		int16(kmsg.AlterPartitionAssignments):  alterReassignmentsScript,
		int16(kmsg.ListPartitionReassignments): listReassignmentsScript,
		int16(kmsg.DescribeQuorum):             describeQuorumScript,
		int16(kmsg.ListConfigResources):        listConfigResourcesScript,
		int16(kmsg.DescribeTopicPartitions):    describeTopicPartitionsScript,
	})
}

func electLeadersScript(r *recorder) {
	elect := func(name string, kind int8, topics ...kmsg.ElectLeadersRequestTopic) {
		req := kmsg.NewPtrElectLeadersRequest()
		req.ElectionType, req.Topics = kind, topics
		r.add(name, req)
	}
	read := kmsg.ElectLeadersRequestTopic{Topic: "read", Partitions: []int32{0, 1}}
	elect("preferred leaders", 0, read)
	elect("unknown topic", 0, kmsg.ElectLeadersRequestTopic{Topic: "unknown", Partitions: []int32{0}})
	elect("unknown partition", 0, kmsg.ElectLeadersRequestTopic{Topic: "read", Partitions: []int32{99, -1}})
	none := kmsg.NewPtrElectLeadersRequest()
	none.Topics = []kmsg.ElectLeadersRequestTopic{}
	r.add("none", none)
	elect("preferred leaders of all", 0)
	if r.version >= 1 {
		elect("unclean leaders", 1, read)
		elect("unclean leaders of all", 1)
		elect("an unknown type", 9, read)
	}
}

func alterReassignmentsScript(r *recorder) {
	alter := func(name, topic string, partition int32, anyNumber bool, replicas []int32) {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.AllowReplicationFactorChange = anyNumber
		p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
		p.Partition, p.Replicas = partition, replicas
		req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{p}})
		r.add(name, req)
	}
	alter("the same replicas", "read", 0, true, []int32{1})
	alter("the same number of replicas", "read", 0, false, []int32{1})
	alter("an unknown node", "read", 0, true, []int32{5})
	alter("a node twice", "read", 0, true, []int32{1, 1})
	alter("no node", "read", 0, true, []int32{})
	alter("a cancellation", "read", 0, true, nil)
	alter("unknown partition", "read", 99, true, []int32{1})
	alter("unknown topic", "unknown", 0, true, []int32{1})
	alter("a cancellation of an unknown topic", "unknown", 0, true, nil)
	r.add("none", kmsg.NewPtrAlterPartitionAssignmentsRequest())
}

func listReassignmentsScript(r *recorder) {
	list := func(name string, topics ...kmsg.ListPartitionReassignmentsRequestTopic) {
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		req.Topics = topics
		r.add(name, req)
	}
	list("all")
	list("a topic", kmsg.ListPartitionReassignmentsRequestTopic{Topic: "read", Partitions: []int32{0, 1}})
	list("unknown topic", kmsg.ListPartitionReassignmentsRequestTopic{Topic: "unknown", Partitions: []int32{0}})
}

func describeQuorumScript(r *recorder) {
	describe := func(name, topic string, partitions ...int32) {
		req := kmsg.NewPtrDescribeQuorumRequest()
		t := kmsg.NewDescribeQuorumRequestTopic()
		t.Topic = topic
		for _, p := range partitions {
			t.Partitions = append(t.Partitions, kmsg.DescribeQuorumRequestTopicPartition{Partition: p})
		}
		req.Topics = append(req.Topics, t)
		r.add(name, req)
	}
	describe("the quorum", "__cluster_metadata", 0)
	describe("another partition", "__cluster_metadata", 1)
	describe("another topic", "read", 0)
}

func listConfigResourcesScript(r *recorder) {
	list := func(name string, kinds ...int8) {
		req := kmsg.NewPtrListConfigResourcesRequest()
		req.ResourceTypes = kinds
		r.add(name, req)
	}
	if r.version == 0 {
		list("client metrics")
		return
	}
	list("brokers", int8(brokerResource), int8(loggerResource))
	list("groups and client metrics", int8(groupResource), int8(kmsg.ConfigResourceTypeClientMetrics))
	list("an unknown kind", int8(brokerResource), int8(unknownResource))
	list("topics", int8(topicResource))
}

func describeTopicPartitionsScript(r *recorder) {
	describe := func(name string, limit int32, cursor *kmsg.DescribeTopicPartitionsRequestCursor, topics ...string) {
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		req.ResponsePartitionLimit, req.Cursor = limit, cursor
		for _, name := range topics {
			req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
		}
		r.add(name, req)
	}
	at := func(topic string, partition int32) *kmsg.DescribeTopicPartitionsRequestCursor {
		return &kmsg.DescribeTopicPartitionsRequestCursor{Topic: topic, Partition: partition}
	}
	describe("a topic", 2000, nil, "write")
	describe("three topics, one unknown, one with a bad name", 2000, nil, "write", "unknown", "a b", "read", "write")
	describe("a first page", 3, nil, "read", "write")
	describe("a second page", 3, at("write", 1), "read", "write")
	describe("a page that ends with a topic", 2, nil, "read", "write")
	describe("no room", 0, nil, "read", "write")
	describe("a cursor beyond the end", 2000, at("read", 99), "read", "write")
	describe("a cursor at no partition", 2000, at("read", -1), "read", "write")
	describe("a cursor at a topic not asked for", 2000, at("other", 0), "read", "write")
	describe("all, from a cursor on", 4, at("write", 0))
}
