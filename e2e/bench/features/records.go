package features

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var deliveryFeatures = []*Feature{
	{Name: "delivery", Title: "Producer to consumer on a migrated topic, at # records a second", Kind: Delivery,
		Goals: map[int]Goal{200: {Must: 0.9, Goal: 0.6}, 1000: {Must: 1.3, Goal: 0.8}}},
}

var recordFeatures = []*Feature{
	{Name: "init-producer", Title: "InitProducerId without a transactional id", APIs: keys(kmsg.InitProducerID), Prepare: initProducer},
	{Name: "produce", Title: "Produce of a record in each of # partitions", APIs: keys(kmsg.Produce), Many: 1000, Prepare: produce},
	{Name: "fetch", Title: "Fetch of a record from each of # partitions", APIs: keys(kmsg.Fetch), Many: 1000, Prepare: fetch},
	{Name: "end-offsets", Title: "ListOffsets for the end of # partitions", APIs: keys(kmsg.ListOffsets), Many: 1000, Prepare: listingOffsets(-1)},
	{Name: "offsets-by-time", Title: "ListOffsets for a time in # partitions", APIs: keys(kmsg.ListOffsets), Many: 1000, Prepare: listingOffsets(1)},
	{Name: "leader-epochs", Title: "OffsetForLeaderEpoch of # partitions", APIs: keys(kmsg.OffsetForLeaderEpoch), Many: 1000, Prepare: leaderEpochs},
	{Name: "describe-producers", Title: "DescribeProducers of # partitions", APIs: keys(kmsg.DescribeProducers), Many: 1000, Prepare: describeProducers},
	{Name: "delete-records", Title: "DeleteRecords in # partitions", APIs: keys(kmsg.DeleteRecords),
		Goals: map[int]Goal{1000: {Must: 1.5, Goal: 0.5}}, Prepare: deleteRecords},
}

func initProducer(s *Session, _ int) Operation {
	return Operation{Timed: func() {
		if id := s.ask(kmsg.NewPtrInitProducerIDRequest()).(*kmsg.InitProducerIDResponse).ProducerID; id < 0 {
			s.t.Fatalf("the producer id is %d", id)
		}
	}}
}

func produce(s *Session, n int) Operation {
	t, producer := s.topic(n), s.client()
	return Operation{Timed: func() { s.produce(producer, t) }}
}

// fetch asks each leader for its partitions at the same time, without a fetch session.
func fetch(s *Session, n int) Operation {
	t := s.topic(n)
	described := s.describe(t)
	byLeader := map[int32][]kmsg.FetchRequestTopicPartition{}
	for _, written := range s.produce(s.client(), t) {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = written.Record.Partition
		p.FetchOffset = written.Record.Offset
		p.PartitionMaxBytes = 1 << 20
		leader := described[p.Partition].Leader
		byLeader[leader] = append(byLeader[leader], p)
	}

	leaders := slices.Collect(maps.Keys(byLeader))
	return Operation{Timed: func() {
		s.together(len(leaders), func(i int) error { return s.fetchFrom(leaders[i], t, byLeader[leaders[i]]) })
	}}
}

func (s *Session) fetchFrom(leader int32, t topic, partitions []kmsg.FetchRequestTopicPartition) error {
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes = 1
	req.MaxWaitMillis = 500
	req.Topics = []kmsg.FetchRequestTopic{{Topic: t.name, TopicID: t.id, Partitions: partitions}}
	resp, err := send(s.admin.Broker(int(leader)), req)
	if err != nil {
		return err
	}

	for _, rt := range resp.(*kmsg.FetchResponse).Topics {
		for _, p := range rt.Partitions {
			if len(p.RecordBatches) == 0 {
				return fmt.Errorf("the Fetch has no record of %s/%d", t.name, p.Partition)
			}
		}
	}
	return wantItems(resp, "Partitions", len(partitions))
}

func listingOffsets(timestamp int64) func(*Session, int) Operation {
	return func(s *Session, n int) Operation {
		t := s.topic(n)
		s.touch([]topic{t}) // DeleteRecords may have left nothing to find by time
		partitions := each(t.partitions, func(p int32) kmsg.ListOffsetsRequestTopicPartition {
			return kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: timestamp}
		})
		req := &kmsg.ListOffsetsRequest{ReplicaID: -1, TimeoutMillis: timeoutMillis,
			Topics: []kmsg.ListOffsetsRequestTopic{{Topic: t.name, Partitions: partitions}}}
		return s.repeating(s.ask, req, "Partitions", n)
	}
}

func leaderEpochs(s *Session, n int) Operation {
	t := s.topic(n)
	partitions := each(s.describe(t), func(p kmsg.MetadataResponseTopicPartition) kmsg.OffsetForLeaderEpochRequestTopicPartition {
		return kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: p.LeaderEpoch, LeaderEpoch: p.LeaderEpoch}
	})
	req := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: t.name, Partitions: partitions}}}
	return s.repeating(s.ask, req, "Partitions", n)
}

func describeProducers(s *Session, n int) Operation {
	t := s.topic(n)
	req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: t.name, Partitions: t.partitions}}}
	return Operation{Timed: func() { s.must(wantAtLeast(s.ask(req), "ActiveProducers", n)) }}
}

func deleteRecords(s *Session, n int) Operation {
	topics, producer := s.partitions(n), s.client()
	req := &kmsg.DeleteRecordsRequest{TimeoutMillis: timeoutMillis}
	for _, t := range topics {
		partitions := each(t.partitions, func(p int32) kmsg.DeleteRecordsRequestTopicPartition {
			return kmsg.DeleteRecordsRequestTopicPartition{Partition: p, Offset: -1}
		})
		req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{Topic: t.name, Partitions: partitions})
	}

	var ends int64 // the sum of the log end offsets
	return Operation{
		Before: func() {
			ends = 0
			for _, written := range s.produce(producer, topics...) {
				ends += written.Record.Offset + 1
			}
		},
		Timed: func() {
			var starts int64
			for _, t := range s.ask(req).(*kmsg.DeleteRecordsResponse).Topics {
				for _, p := range t.Partitions {
					starts += p.LowWatermark
				}
			}
			if starts != ends {
				s.t.Fatalf("the log start offsets add up to %d, want %d", starts, ends)
			}
		},
	}
}
