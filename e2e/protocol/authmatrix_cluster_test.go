//go:build e2e

package protocol

import (
	"maps"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func init() {
	maps.Copy(authScripts, map[int16]func(*authScript){
		int16(kmsg.ElectLeaders):               authElectLeaders,
		int16(kmsg.AlterPartitionAssignments):  authAlterReassignments,
		int16(kmsg.ListPartitionReassignments): authListReassignments,
		int16(kmsg.DescribeQuorum):             authDescribeQuorum,
		int16(kmsg.ListConfigResources):        authListConfigResources,
		int16(kmsg.DescribeTopicPartitions):    authDescribeTopicPartitions,
	})
}

func authElectLeaders(s *authScript) {
	req := kmsg.NewPtrElectLeadersRequest()
	req.Topics = []kmsg.ElectLeadersRequestTopic{}
	for _, topic := range fourTopics {
		req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: []int32{0}})
	}
	s.add("of four topics", req)
}

func authAlterReassignments(s *authScript) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	for _, topic := range fourTopics {
		p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
		p.Replicas = []int32{1}
		req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{p}})
	}
	s.add("of four topics", req)
}

func authListReassignments(s *authScript) {
	s.add("all", kmsg.NewPtrListPartitionReassignmentsRequest())
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: harness.OwnName, Partitions: []int32{0}}}
	s.add("of a topic", req)
}

func authDescribeQuorum(s *authScript) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	s.add("the quorum", req).same = func(d difference) bool { return !strings.HasSuffix(d.field, "ErrorCode") }
}

func authListConfigResources(s *authScript) {
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.ResourceTypes = []int8{int8(brokerResource)}
	s.add("brokers", req)
}

func authDescribeTopicPartitions(s *authScript) {
	for name, topics := range map[string][]string{"four topics": fourTopics, "all topics": nil} {
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		for _, topic := range topics {
			req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: topic})
		}
		s.add(name, req)
	}
}
