//go:build e2e

package protocol

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// usualRequest is a request that works. make gets a name that nothing has yet.
type usualRequest struct {
	versions []int16
	make     func(name string) kmsg.Request
}

// usualRequests are what TestExtremeValues begins with: first what writes, then what reads it.
var usualRequests = []usualRequest{
	{[]int16{3, 11}, func(string) kmsg.Request {
		return harness.RawProduceRequest(extremeTopic, 0, harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"a"}}.Encode(), 20*time.Second)
	}},
	{[]int16{4}, func(string) kmsg.Request { return kmsg.NewPtrInitProducerIDRequest() }},
	{[]int16{2, 9}, func(name string) kmsg.Request {
		return &kmsg.OffsetCommitRequest{Group: name, Generation: -1, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: extremeTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, Metadata: new("m")}}}}}
	}},
	{[]int16{1, 9}, func(name string) kmsg.Request {
		return &kmsg.JoinGroupRequest{Group: name, SessionTimeoutMillis: 6000, RebalanceTimeoutMillis: 1000, InstanceID: new("i"),
			ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}
	}},
	{[]int16{1}, func(name string) kmsg.Request {
		return &kmsg.ConsumerGroupHeartbeatRequest{Group: name, MemberID: "m", InstanceID: new("i"), RackID: new("r"),
			RebalanceTimeoutMillis: 1000, SubscribedTopicNames: []string{extremeTopic}, SubscribedTopicRegex: new("e.*"),
			ServerAssignor: new("range"), Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	}},
	{[]int16{2, 7}, func(name string) kmsg.Request {
		return &kmsg.CreateTopicsRequest{TimeoutMillis: 20_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1,
			ReplicationFactor: 3, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("60000")}}}}}
	}},
	{[]int16{2}, func(name string) kmsg.Request {
		return &kmsg.CreateTopicsRequest{TimeoutMillis: 20_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: -1,
			ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}}}}}
	}},
	{[]int16{0}, func(string) kmsg.Request {
		return &kmsg.CreatePartitionsRequest{TimeoutMillis: 20_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: extremeTopic, Count: 1}}}
	}},
	{[]int16{0, 1}, func(string) kmsg.Request {
		return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: extremeTopic, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("-1")}}}}}
	}},
	{[]int16{1}, func(name string) kmsg.Request {
		return &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:a", Host: "*", Operation: kmsg.ACLOperationRead,
			PermissionType: kmsg.ACLPermissionTypeAllow}}}
	}},
	{[]int16{0}, func(name string) kmsg.Request {
		return &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &name}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "request_percentage", Value: 50}}}}}
	}},
	{[]int16{4, 12}, func(string) kmsg.Request {
		r, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		p.PartitionMaxBytes = 1 << 20
		r.Topics = []kmsg.FetchRequestTopic{{Topic: extremeTopic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		return r
	}},
	{[]int16{1, 11}, func(string) kmsg.Request {
		return &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: extremeTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: 1}}}}}
	}},
	{[]int16{2}, func(string) kmsg.Request {
		return &kmsg.OffsetForLeaderEpochRequest{Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: extremeTopic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{}}}}}
	}},
	{[]int16{1, 13}, func(string) kmsg.Request {
		return &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(extremeTopic)}}}
	}},
	{[]int16{0}, func(string) kmsg.Request {
		return &kmsg.DescribeTopicPartitionsRequest{Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: extremeTopic}},
			ResponsePartitionLimit: 10, Cursor: &kmsg.DescribeTopicPartitionsRequestCursor{Topic: extremeTopic}}
	}},
	{[]int16{1}, func(string) kmsg.Request {
		return &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1", ConfigNames: []string{"log.dirs"}}}}
	}},
	{[]int16{0}, func(string) kmsg.Request {
		return &kmsg.ElectLeadersRequest{Topics: []kmsg.ElectLeadersRequestTopic{{Topic: extremeTopic, Partitions: []int32{0}}}}
	}},
	{[]int16{0}, func(string) kmsg.Request {
		return &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
			{Topic: extremeTopic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1, 2, 3}}}}}}
	}},
	{[]int16{0}, func(string) kmsg.Request { return describeProducers(extremeTopic, 0) }},
	{[]int16{0}, func(name string) kmsg.Request { return describeIDs(name) }},
	{[]int16{2}, func(string) kmsg.Request {
		return &kmsg.ListTransactionsRequest{StateFilters: []string{"Ongoing"}, ProducerIDFilters: []int64{1 << 40}, TransactionalIDPattern: new("x.*")}
	}},
	{[]int16{0, 6}, func(name string) kmsg.Request { return &kmsg.DescribeGroupsRequest{Groups: []string{name}} }},
	{[]int16{1, 7}, func(name string) kmsg.Request {
		return &kmsg.OffsetFetchRequest{Group: name, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: extremeTopic, Partitions: []int32{0}}}}
	}},
	{[]int16{0}, func(name string) kmsg.Request {
		return &kmsg.OffsetDeleteRequest{Group: name, Topics: []kmsg.OffsetDeleteRequestTopic{
			{Topic: extremeTopic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}}
	}},
	{[]int16{0}, func(string) kmsg.Request {
		return &kmsg.DeleteRecordsRequest{TimeoutMillis: 20_000, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: extremeTopic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}}}}
	}},
	{[]int16{1, 5}, func(name string) kmsg.Request {
		return &kmsg.DeleteTopicsRequest{TimeoutMillis: 20_000, TopicNames: []string{name}}
	}},
}
