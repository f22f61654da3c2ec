//go:build e2e

package following

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/e2e/harness"
)

// This file has the requests that a follower handles in another way than a leader.

const payments = "payments"

func (s *nodes) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(harness.ClientOpts(s.Bootstrap()), opts...)...)
	s.must(err)
	s.t.Cleanup(cl.Close)
	return cl
}

// transactions leaves a committed record at offset 0, an aborted one at 2, and a committed one at 4.
func (s *nodes) transactions() {
	ctx := s.t.Context()
	s.CreateTopic(s.Node(1), payments, 1)
	cl := s.client(kgo.TransactionalID("till"), kgo.DefaultProduceTopic(payments))
	for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		s.must(cl.BeginTransaction())
		s.must(cl.ProduceSync(ctx, &kgo.Record{Value: fmt.Append(nil, i)}).FirstErr())
		open := int64(2 * i)
		s.wantListed(cl, latest, 1, open)
		s.wantListed(cl, latest, 0, open+1)
		if i == 0 {
			s.wantListed(cl, 0, 1, -1)
			s.wantListed(cl, 0, 0, 0)
		}
		s.must(cl.EndTransaction(ctx, end))
	}

	reader := s.client(kgo.ConsumeTopics(payments), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var read []int64
	s.await("the committed records", func(ctx context.Context) error {
		for r := range reader.PollFetches(ctx).RecordsAll() {
			read = append(read, r.Offset)
		}
		if !slices.Equal(read, []int64{0, 4}) {
			return fmt.Errorf("the consumer has read the offsets %v", read)
		}
		return nil
	})
}

func (s *nodes) wantListed(cl *kgo.Client, timestamp int64, isolation int8, want int64) {
	s.t.Helper()
	asked := kmsg.ListOffsetsRequestTopic{Topic: payments, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}}}
	req := &kmsg.ListOffsetsRequest{ReplicaID: asConsumer, IsolationLevel: isolation, Topics: []kmsg.ListOffsetsRequestTopic{asked}}
	resp, err := req.RequestWith(s.t.Context(), cl)
	s.must(err)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.Offset != want {
		s.t.Errorf("timestamp %d at isolation level %d has the offset %d and the error %d, want offset %d", timestamp, isolation, p.Offset, p.ErrorCode, want)
	}
}

// oldConsumer uses the versions of Fetch that a follower refuses.
func (s *nodes) oldConsumer() {
	for _, version := range []int16{4, 7, 10} {
		versions := kversion.Stable()
		versions.SetMaxKeyVersion(int16(kmsg.Fetch), version)
		ctx, cancel := context.WithTimeout(s.t.Context(), patience)
		read, err := harness.ReadTo(ctx, s.Bootstrap(), payments, map[int32]int64{0: 5}, kgo.MaxVersions(versions))
		cancel()
		if err != nil || read.Records() != 3 {
			s.t.Fatalf("Fetch %d has read %v: %v", version, read, err)
		}
	}
}

func (s *nodes) deleteRecords() {
	const start = 4
	asked := kmsg.DeleteRecordsRequestTopic{Topic: payments, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: start}}}
	resp, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{asked}}).RequestWith(s.t.Context(), s.client())
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	for _, n := range s.Nodes {
		s.await("the broker's log start offset", func(ctx context.Context) error {
			got, err := harness.ListOffset(ctx, n.Broker.Addr(), payments, 0, earliest)
			if err == nil && got != start {
				return fmt.Errorf("it is %d", got)
			}
			return err
		})
	}
}

// extend adds more partitions than the node creates in one step.
func (s *nodes) extend() {
	const total = 40
	req := &kmsg.CreatePartitionsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: payments, Count: total}}}
	resp, err := req.RequestWith(s.t.Context(), s.client())
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	s.WaitLed(payments, total)
	s.ledBy(s.Node(1), payments, true)
}

// createOnBroker lets the controller put partitions on the node alone. The node gives them to the broker when it looks at the topic.
func (s *nodes) createOnBroker() {
	const topic = "direct"
	n := s.Node(1)
	s.must(harness.CreateTopic(s.t.Context(), n.Broker.Addr(), topic, 4, 1))
	n.Must(s.t, "adopt", topic)
	s.WaitLed(topic, 4)
	s.ledBy(n, topic, true)
	s.ledBy(n, orders, true)
}

// assignOnBroker creates a topic on a broker, and begins a reassignment to its node that never finishes.
func (s *nodes) assignOnBroker(b *harness.Broker, topic string) {
	ctx := s.t.Context()
	alone := []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(b.NodeID)}}}
	created, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, b.Addr(), &kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 30_000,
		Topics: []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: alone}}})
	s.must(err)
	s.must(kerr.ErrorForCode(created.Topics[0].ErrorCode))

	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	both := []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{harness.LeaderEndpointID, int32(b.NodeID)}}}
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: both}}
	assigned, err := harness.RawCall[*kmsg.AlterPartitionAssignmentsResponse](ctx, b.Addr(), req)
	s.must(err)
	s.must(kerr.ErrorForCode(assigned.Topics[0].Partitions[0].ErrorCode))
}

// abortsInOneCatchUp offers a broker, all at once, two aborted transactions of a producer and the beginning of another producer's.
// A read_committed Fetch that ends inside the second must name that one too.
func (s *nodes) abortsInOneCatchUp() {
	const topic, batches, size = "refunds", 8, 8 << 10
	ctx := s.t.Context()
	s.CreateTopic(s.Node(1), topic, 1)
	meta, err := harness.Metadata(ctx, s.Bootstrap()[0], topic)
	s.must(err)
	late := s.Node(int(meta.Topics[0].Partitions[0].Leader)%len(s.Nodes) + 1)
	s.ledBy(late, topic, true)

	produce := func(cl *kgo.Client, count int) {
		s.must(cl.BeginTransaction())
		for range count {
			s.must(cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: make([]byte, size)}).FirstErr())
		}
	}
	plain := kgo.ProducerBatchCompression(kgo.NoCompression())
	first, second := s.client(kgo.TransactionalID("first"), plain), s.client(kgo.TransactionalID("second"), plain)
	produce(second, 1) // from now on the producers have different ids on the brokers
	produce(first, 1)
	s.must(first.EndTransaction(ctx, kgo.TryCommit))
	s.must(second.EndTransaction(ctx, kgo.TryCommit))
	s.WaitBrokersHold(s.Nodes, topic, map[int32]int64{0: 4})

	late.StopProxy(s.t)
	for _, count := range []int{1, batches} {
		produce(first, count)
		s.must(first.EndTransaction(ctx, kgo.TryAbort))
	}
	produce(second, 1)
	s.must(second.EndTransaction(ctx, kgo.TryCommit))
	late.StartProxy(s.t)
	s.WaitBrokersHold(s.Nodes, topic, map[int32]int64{0: 4 + 2 + batches + 1 + 2})

	from := kmsg.NewFetchRequestTopicPartition()
	from.FetchOffset, from.PartitionMaxBytes = 4, 4*size
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.IsolationLevel = 11, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{from}}}
	resp, err := harness.RawCall[*kmsg.FetchResponse](ctx, late.Broker.Addr(), req)
	s.must(err)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.AbortedTransactions) != 2 {
		s.t.Errorf("the broker names the aborted transactions %+v, with the error %d; want those at the offsets 4 and 6", p.AbortedTransactions, p.ErrorCode)
	}
}
