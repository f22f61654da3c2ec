package features

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

var clusterFeatures = []*Feature{
	{Name: "api-versions", Title: "ApiVersions", APIs: keys(kmsg.ApiVersions), Prepare: apiVersions},
	{Name: "login", Title: "Login with SASL/PLAIN of # new clients, until Metadata", APIs: keys(kmsg.SASLHandshake, kmsg.SASLAuthenticate),
		Many: 50, Prepare: login},
	{Name: "metadata", Title: "Metadata of # topics", APIs: keys(kmsg.Metadata), Many: 200, Prepare: metadata},
	{Name: "describe-topics", Title: "DescribeTopicPartitions of # topics", APIs: keys(kmsg.DescribeTopicPartitions), Many: 200, Prepare: describeTopics},
	{Name: "describe-cluster", Title: "DescribeCluster", APIs: keys(kmsg.DescribeCluster), Prepare: describeCluster},
	{Name: "describe-quorum", Title: "DescribeQuorum", APIs: keys(kmsg.DescribeQuorum), Prepare: describeQuorum},
	{Name: "reassign", Title: "AlterPartitionReassignments of # topics, to the replicas that they have", APIs: keys(kmsg.AlterPartitionAssignments),
		Many: 200, Prepare: reassign},
	{Name: "list-reassignments", Title: "ListPartitionReassignments of # partitions", APIs: keys(kmsg.ListPartitionReassignments),
		Many: 1000, Prepare: listReassignments},
	{Name: "elect-leaders", Title: "ElectLeaders of # partitions that have their leaders", APIs: keys(kmsg.ElectLeaders), Many: 1000, Prepare: electLeaders},
	{Name: "log-dirs", Title: "DescribeLogDirs of # partitions", APIs: keys(kmsg.DescribeLogDirs), Many: 1000, Prepare: describeLogDirs},
}

func apiVersions(s *Session, _ int) Operation {
	req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "bench", ClientSoftwareVersion: "1"}
	return Operation{Timed: func() { s.must(wantAtLeast(s.askNext(req), "ApiKeys", 1)) }}
}

func login(s *Session, n int) Operation {
	req := func() kmsg.Request { return &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}} }
	options := s.options(kgo.SeedBrokers(s.LoginSeeds...), kgo.SASL(plain.Auth{User: "admin", Pass: "admin"}.AsMechanism()))
	return Operation{Timed: func() {
		s.together(n, func(int) error {
			cl, err := kgo.NewClient(options...)
			if err != nil {
				return err
			}
			defer cl.Close()

			resp, err := send(cl, req())
			if err != nil {
				return err
			}
			return wantItems(resp, "Brokers", brokers)
		})
	}}
}

func metadata(s *Session, n int) Operation {
	return s.repeating(s.inTurn, metadataRequest(s.narrowTopics(n)...), "Partitions", n)
}

func describeTopics(s *Session, n int) Operation {
	req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 2000}
	for _, name := range s.narrowTopics(n) {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	return s.repeating(s.inTurn, req, "Partitions", n)
}

func describeCluster(s *Session, _ int) Operation {
	return s.repeating(s.inTurn, kmsg.NewPtrDescribeClusterRequest(), "Brokers", brokers)
}

func describeQuorum(s *Session, _ int) Operation {
	req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}}}}}
	return s.repeating(s.inTurn, req, "CurrentVoters", brokers)
}

// reassign moves no data, which Lockstep never does for this request.
func reassign(s *Session, n int) Operation {
	req := &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: timeoutMillis, AllowReplicationFactorChange: true}
	for _, t := range s.ask(metadataRequest(s.narrowTopics(n)...)).(*kmsg.MetadataResponse).Topics {
		req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: *t.Topic,
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: t.Partitions[0].Replicas}}})
	}
	return s.repeating(s.inTurn, req, "Partitions", n)
}

func listReassignments(s *Session, n int) Operation {
	t := s.topic(n)
	req := &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: timeoutMillis,
		Topics: []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: t.name, Partitions: t.partitions}}}
	return s.repeating(s.inTurn, req, "Partitions", 0)
}

func electLeaders(s *Session, n int) Operation {
	t := s.topic(n)
	req := &kmsg.ElectLeadersRequest{TimeoutMillis: timeoutMillis, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: t.name, Partitions: t.partitions}}}
	return Operation{Timed: func() { s.must(wantItems(s.askNext(req, kerr.ElectionNotNeeded.Code), "Partitions", n)) }}
}

func describeLogDirs(s *Session, n int) Operation {
	t := s.topic(n)
	req := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: t.name, Partitions: t.partitions}}}
	return s.repeating(s.inTurn, req, "Partitions", n)
}
