package features

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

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

// deleteRecordsRequests returns a request for each leader. If franz-go split the request, its retries would hide errors.
func (s *Session) deleteRecordsRequests(topics []topic) map[int32]*kmsg.DeleteRecordsRequest {
	requests := map[int32]*kmsg.DeleteRecordsRequest{}
	for _, t := range topics {
		byLeader := map[int32][]kmsg.DeleteRecordsRequestTopicPartition{}
		for _, p := range s.describe(t) {
			byLeader[p.Leader] = append(byLeader[p.Leader], kmsg.DeleteRecordsRequestTopicPartition{Partition: p.Partition, Offset: -1})
		}

		for leader, partitions := range byLeader {
			if requests[leader] == nil {
				requests[leader] = &kmsg.DeleteRecordsRequest{TimeoutMillis: timeoutMillis}
			}
			requests[leader].Topics = append(requests[leader].Topics, kmsg.DeleteRecordsRequestTopic{Topic: t.name, Partitions: partitions})
		}
	}
	return requests
}

func deleteRecords(s *Session, n int) Operation {
	topics, producer := s.partitions(n), s.client()
	requests := s.deleteRecordsRequests(topics)
	leaders := slices.Collect(maps.Keys(requests))

	var remaining atomic.Int64 // the sum of the log end offsets, less that of the new log start offsets
	deleteAt := func(i int) error {
		resp, err := send(s.admin.Broker(int(leaders[i])), requests[leaders[i]])
		if err != nil {
			return err
		}
		for _, t := range resp.(*kmsg.DeleteRecordsResponse).Topics {
			for _, p := range t.Partitions {
				remaining.Add(-p.LowWatermark)
			}
		}
		return nil
	}

	return Operation{
		Before: func() {
			for _, written := range s.produce(producer, topics...) {
				remaining.Add(written.Record.Offset + 1)
			}
		},
		Timed: func() { s.together(len(leaders), deleteAt) },
		After: func() {
			if left := remaining.Load(); left != 0 {
				s.t.Fatalf("DeleteRecords has left %d records", left)
			}
		},
	}
}
