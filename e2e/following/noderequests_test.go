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
