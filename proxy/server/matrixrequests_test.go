package server

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// The resources of the matrix.
const (
	secretTopic = secret + "-topic"
	secretGroup = secret + "-group"
	secretID    = secret + "-id"
	theCluster  = "kafka-cluster"
)

// matrixRow is a request of the authorization matrix. Its response is the same each time.
type matrixRow struct {
	req   kmsg.Request
	needs []right // by Kafka's manual, "Operations and Resources on Protocols"; all of them

	onlyChange     bool     // the response is the same whether it has passed or not
	onlyAnswer     bool     // it makes an entry in the log also if it is left with nothing to do
	withoutCluster bool     // the client has no permission on the cluster, so that others are asked for
	onlyShows      kmsg.Key // a probe that decides what is shown, and not what is done
}

type right struct {
	kind kmsg.ACLResourceType
	op   kmsg.ACLOperation
}

// needsNoRight are the APIs that Kafka serves to every client that has logged in.
var needsNoRight = map[kmsg.Key]bool{kmsg.ApiVersions: true, kmsg.SASLHandshake: true, kmsg.SASLAuthenticate: true, kmsg.DescribeCluster: true}

// matrixRows returns the requests of every served API but those of the login itself.
func matrixRows(t testing.TB) (rows []matrixRow) {
	t.Helper()
	rows = slices.Concat(recordRows(), groupRows(), shareRows(), streamsRows(), transactionRows(), adminRows())
	has := make(map[int16]bool)
	for _, row := range rows {
		api, _ := kafkawire.Lookup(row.req.Key())
		if has[api.Key] = true; len(row.needs) == 0 != needsNoRight[kmsg.Key(api.Key)] {
			t.Fatalf("the authorization matrix does not say which right %s needs", api.Name)
		}
		if row.req.GetVersion() == 0 {
			row.req.SetVersion(api.Max)
		}
	}
	for _, api := range kafkawire.Served() {
		if !has[api.Key] && !isSASL(api.Key) {
			t.Fatalf("%s is served, and missing from the authorization matrix", api.Name)
		}
	}
	return rows
}

func ofTopic(op kmsg.ACLOperation) right   { return right{kmsg.ACLResourceTypeTopic, op} }
func ofGroup(op kmsg.ACLOperation) right   { return right{kmsg.ACLResourceTypeGroup, op} }
func ofCluster(op kmsg.ACLOperation) right { return right{kmsg.ACLResourceTypeCluster, op} }

func row(req kmsg.Request, needs ...right) matrixRow { return matrixRow{req: req, needs: needs} }

const (
	read, write, create = kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationCreate
	remove, alter, see  = kmsg.ACLOperationDelete, kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe
	seeConfigs          = kmsg.ACLOperationDescribeConfigs
	alterConfigs        = kmsg.ACLOperationAlterConfigs
)

func recordRows() []matrixRow {
	served := row(fetchByID(0), ofTopic(read))
	served.onlyShows = kmsg.Metadata // the broker authorizes the Fetch itself, and the probe only decides about leader hints
	return []matrixRow{
		row(&kmsg.ApiVersionsRequest{ClientSoftwareName: "a", ClientSoftwareVersion: "1"}),
		row(produceTo(secretTopic, 0, batchOf("a")), ofTopic(write)),
		row(fetchOf(time.Millisecond, fetchPart{name: secretTopic}), ofTopic(read)),
		row(fetchOf(time.Millisecond, fetchPart{name: secretTopic, partition: 9}), ofTopic(read)),
		row(inSession(0, 0, fetchOf(time.Millisecond, fetchPart{name: secretTopic})), ofTopic(read)),
		served,
		row(fetchByID(9), ofTopic(read)),
		row(&kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: secretTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}}}}}, ofTopic(see)),
		row(&kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: secretTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: 9}}}}}, ofTopic(see)),
		row(&kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: secretTopic, Partitions: make([]kmsg.OffsetForLeaderEpochRequestTopicPartition, 1)}}}, ofTopic(see)),
		row(metadataOf(false, secretTopic), ofTopic(see)),
		row(&kmsg.MetadataRequest{}, ofTopic(see)),
		row(&kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 10}, ofTopic(see)),
		{req: metadataOf(true, secretTopic+"-new"), needs: []right{ofTopic(see), ofTopic(create)}, onlyChange: true},
		row(kmsg.NewPtrInitProducerIDRequest(), ofTopic(write)),
		row(&kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: secretTopic, Partitions: make([]kmsg.DeleteRecordsRequestTopicPartition, 1)}}}, ofTopic(remove)),
	}
}

func groupRows() []matrixRow {
	groups, partition := []string{secretGroup}, []int32{0}
	listed := row(&kmsg.ListGroupsRequest{}, ofGroup(see))
	listed.withoutCluster = true
	commitByName := commitTo(secretGroup)
	commitByName.Version = kafkawire.LastOffsetsByName
	return []matrixRow{
		row(&kmsg.FindCoordinatorRequest{CoordinatorKeys: groups}, ofGroup(see)),
		row(&kmsg.JoinGroupRequest{Group: secretGroup, MemberID: "m", SessionTimeoutMillis: 10_000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}, ofGroup(read)),
		row(&kmsg.SyncGroupRequest{Group: secretGroup, MemberID: "m"}, ofGroup(read)),
		row(&kmsg.HeartbeatRequest{Group: secretGroup, MemberID: "m"}, ofGroup(read)),
		row(&kmsg.LeaveGroupRequest{Group: secretGroup, Members: []kmsg.LeaveGroupRequestMember{{MemberID: "m"}}}, ofGroup(read)),
		row(&kmsg.ConsumerGroupHeartbeatRequest{Group: secretGroup, MemberID: "m", MemberEpoch: 5, SubscribedTopicNames: []string{secretTopic}}, ofGroup(read), ofTopic(see)),
		row(&kmsg.ConsumerGroupDescribeRequest{Groups: groups}, ofGroup(see)),
		row(&kmsg.DescribeGroupsRequest{Groups: groups}, ofGroup(see)),
		row(&kmsg.ListGroupsRequest{}, ofGroup(see)),
		listed,
		row(commitTo(secretGroup), ofGroup(read), ofTopic(read)),
		row(commitByName, ofGroup(read), ofTopic(read)),
		row(&kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: secretGroup, MemberEpoch: -1,
			Topics: []kmsg.OffsetFetchRequestGroupTopic{{TopicID: firstTopicID, Partitions: partition}}}}}, ofGroup(see), ofTopic(see)),
		row(&kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: secretGroup, MemberEpoch: -1}}}, ofGroup(see), ofTopic(see)),
		row(&kmsg.OffsetFetchRequest{Version: 1, Group: secretGroup, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: secretTopic, Partitions: partition}}}, ofGroup(see), ofTopic(see)),
		{req: &kmsg.OffsetDeleteRequest{Group: secretGroup, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: secretTopic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 1}}}}},
			needs: []right{ofGroup(remove), ofTopic(read)}, onlyAnswer: true},
		row(&kmsg.DeleteGroupsRequest{Groups: []string{secretGroup + "-gone"}}, ofGroup(remove)),
	}
}

func shareRows() []matrixRow {
	const shared = secretGroup + "-shared"
	return []matrixRow{
		row(&kmsg.ShareGroupHeartbeatRequest{GroupID: secretGroup, MemberID: "m", MemberEpoch: 5, SubscribedTopicNames: []string{secretTopic}}, ofGroup(read), ofTopic(see)),
		row(&kmsg.ShareGroupDescribeRequest{GroupIDs: []string{secretGroup}}, ofGroup(see)),
		row(shareFetchOf(0, 0), ofGroup(read), ofTopic(read)),
		row(&kmsg.ShareAcknowledgeRequest{GroupID: new(secretGroup), MemberID: new("other"), ShareSessionEpoch: 1}, ofGroup(read)),
		row(&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: shared}}}, ofGroup(see), ofTopic(see)),
		{req: &kmsg.AlterShareGroupOffsetsRequest{GroupID: shared, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: secretTopic, Partitions: make([]kmsg.AlterShareGroupOffsetsRequestTopicPartition, 1)}}},
			needs: []right{ofGroup(read), ofTopic(read)}, onlyAnswer: true},
		row(&kmsg.DeleteShareGroupOffsetsRequest{GroupID: secretGroup, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: secretTopic}}}, ofGroup(remove), ofTopic(read)),
		row(groupConfigOf("share.delivery.count.limit", nil), ofGroup(alterConfigs)),
		row(&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: shared}}}, ofGroup(seeConfigs)),
	}
}

// streamsRows have a topology that is refused in the end, so that a join that is allowed changes nothing.
func streamsRows() []matrixRow {
	internal, none := []kmsg.TopicInfo{{Topic: secretTopic}}, []kmsg.TaskIDs{}
	part := kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{SourceTopics: []string{secretTopic}, RepartitionSourceTopics: internal, StateChangelogTopics: internal}
	return []matrixRow{
		row(&kmsg.StreamsGroupHeartbeatRequest{Group: secretGroup + "-streams", MemberID: "m", ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
			Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{part}}}, ofGroup(read), ofTopic(see)),
		row(&kmsg.StreamsGroupDescribeRequest{Groups: []string{secretGroup}}, ofGroup(see)),
	}
}

func transactionRows() []matrixRow {
	ofID := func(op kmsg.ACLOperation) right { return right{kmsg.ACLResourceTypeTransactionalId, op} }
	return []matrixRow{
		row(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorType: 1, CoordinatorKey: secretID}, ofID(see)),
		row(&kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKeys: []string{secretID}}, ofID(see)),
		row(initOf(secretID), ofID(write)),
		row(addOf(secretID, secretTopic, 0), ofID(write), ofTopic(write)),
		row(produceIn(secretID, secretTopic, 0), ofID(write), ofTopic(write)),
		row(&kmsg.AddOffsetsToTxnRequest{TransactionalID: secretID, Group: secretGroup}, ofID(write), ofGroup(read)),
		row(stageOf(secretID, secretGroup, secretTopic, 0), ofID(write), ofGroup(read), ofTopic(read)),
		row(&kmsg.EndTxnRequest{TransactionalID: secretID}, ofID(write)),
		row(kmsg.NewPtrListTransactionsRequest(), ofID(see)),
		row(&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{secretID}}, ofID(see), ofTopic(see)),
		row(producersOf(secretTopic, 0), ofTopic(read)),
	}
}

func fetchByID(partition int32) *kmsg.FetchRequest {
	req := fetchOf(time.Millisecond, fetchPart{partition: partition})
	req.Version, req.Topics[0].TopicID = 18, firstTopicID
	return req
}

func commitTo(group string) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: secretTopic, TopicID: firstTopicID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 40}}}}}
}

func adminRows() []matrixRow {
	const topic, broker = kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker
	created := row(newTopicOf(secretTopic+"-new", 1, -1), ofTopic(create))
	created.onlyShows = kmsg.Metadata
	filter, acl := anyACL(), aclOf("t")
	return []matrixRow{
		created,
		row(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new(secretTopic)}}}, ofTopic(remove)),
		row(&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: secretTopic, Count: 5}}}, ofTopic(alter)),
		row(&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: topic, ResourceName: secretTopic}}}, ofTopic(seeConfigs)),
		row(&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: broker, ResourceName: "1"}}}, ofCluster(seeConfigs)),
		row(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: topic, ResourceName: secretTopic}}}, ofTopic(alterConfigs)),
		row(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: topic, ResourceName: secretTopic}}}, ofTopic(alterConfigs)),
		row(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: broker}}}, ofCluster(alterConfigs)),
		row(&kmsg.ListConfigResourcesRequest{}, ofCluster(seeConfigs)),
		row(&kmsg.DescribeACLsRequest{}, ofCluster(see)),
		row(&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{acl}}, ofCluster(alter)),
		row(&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{filter}}, ofCluster(alter)),
		row(&kmsg.DescribeClientQuotasRequest{}, ofCluster(seeConfigs)),
		row(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user"}},
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1}}}}}, ofCluster(alterConfigs)),
		row(&kmsg.DescribeUserSCRAMCredentialsRequest{}, ofCluster(see)),
		row(&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "u", Mechanism: 1}}}, ofCluster(alter)),
		row(&kmsg.DescribeLogDirsRequest{}, ofCluster(see)),
		row(&kmsg.DescribeClusterRequest{EndpointType: 1}),
		row(&kmsg.DescribeQuorumRequest{}, ofCluster(see)),
		row(&kmsg.ElectLeadersRequest{Topics: []kmsg.ElectLeadersRequestTopic{{Topic: secretTopic, Partitions: []int32{0}}}}, ofCluster(alter)),
		row(&kmsg.AlterPartitionAssignmentsRequest{}, ofCluster(alter)),
		row(&kmsg.ListPartitionReassignmentsRequest{}, ofCluster(see)),
	}
}

// afterTheCheck has, for each request that a node asks by, the errors that Kafka 3.9 to 4.3 can give
// only to a client that has the permission. It is read from Kafka's source, apart from package rights.
var afterTheCheck = func() map[kmsg.Key][]*kerr.Error {
	coordinator := func(more ...*kerr.Error) []*kerr.Error {
		return append(more, kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress, kerr.NotCoordinator)
	}
	return map[kmsg.Key][]*kerr.Error{
		kmsg.Heartbeat:            coordinator(kerr.InvalidGroupID, kerr.GroupIDNotFound, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress),
		kmsg.DescribeGroups:       coordinator(kerr.InvalidGroupID, kerr.GroupIDNotFound),
		kmsg.OffsetDelete:         coordinator(kerr.InvalidGroupID, kerr.GroupIDNotFound, kerr.NonEmptyGroup),
		kmsg.DescribeTransactions: coordinator(kerr.InvalidRequest, kerr.TransactionalIDNotFound),
		kmsg.EndTxn:               coordinator(kerr.InvalidRequest, kerr.InvalidProducerIDMapping),
		kmsg.InitProducerID:       {kerr.CoordinatorLoadInProgress},
		kmsg.OffsetForLeaderEpoch: {kerr.UnknownTopicOrPartition, kerr.NotLeaderForPartition, kerr.KafkaStorageError},
		kmsg.DeleteACLs:           {kerr.SecurityDisabled},
		kmsg.CreateTopics: {kerr.TopicAlreadyExists, kerr.InvalidTopicException, kerr.InvalidPartitions, kerr.InvalidReplicationFactor,
			kerr.InvalidReplicaAssignment, kerr.InvalidConfig, kerr.ThrottlingQuotaExceeded},
	}
}()
