package features

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

var transactionFeatures = []*Feature{
	{Name: "init-transactional", Title: "InitProducerId with a new transactional id", APIs: keys(kmsg.InitProducerID), Prepare: initTransactional},
	{Name: "transaction", Title: "A transaction with a record in each of # partitions", APIs: keys(kmsg.EndTxn),
		Many: 100, Prepare: transaction},
	{Name: "first-protocol", Title: "A transaction of the first protocol with a record in each of # partitions", APIs: keys(kmsg.AddPartitionsToTxn),
		Many: 100, Prepare: transactionOfFirstProtocol},
	{Name: "transaction-offsets", Title: "A transaction that commits the offsets of # partitions", APIs: keys(kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit),
		Many: 1000, Prepare: transactionWithOffsets},
	{Name: "describe-transactions", Title: "DescribeTransactions of #", APIs: keys(kmsg.DescribeTransactions), Many: 200, Prepare: describeTransactions},
	{Name: "list-transactions", Title: "ListTransactions with at least # transactional ids", APIs: keys(kmsg.ListTransactions),
		Many: 200, Prepare: listTransactions},
}

func initRequest(id string) kmsg.Request {
	return &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
}

func initTransactional(s *Session, _ int) Operation {
	return Operation{Timed: func() { s.ask(initRequest(freshName())) }}
}

// transaction lets franz-go choose the newest protocol of each cluster.
func transaction(s *Session, n int) Operation {
	return transactionBy(s, n, s.client(kgo.TransactionalID(freshName())))
}

func transactionOfFirstProtocol(s *Session, n int) Operation {
	return transactionBy(s, n, s.client(kgo.TransactionalID(freshName()), firstProtocol()))
}

func firstProtocol() kgo.Opt {
	versions := kversion.Stable()
	for _, key := range keys(kmsg.InitProducerID, kmsg.TxnOffsetCommit, kmsg.EndTxn) {
		versions.SetMaxKeyVersion(int16(key), 4)
	}
	return kgo.MaxVersions(versions)
}

func transactionBy(s *Session, n int, producer *kgo.Client) Operation {
	t := s.topic(n)
	return Operation{Timed: func() {
		s.must(producer.BeginTransaction())
		s.produce(producer, t)

		ctx, cancel := context.WithTimeout(s.t.Context(), patience)
		defer cancel()
		s.must(producer.EndTransaction(ctx, kgo.TryCommit))
	}}
}

// transactionWithOffsets uses the first protocol on both clusters. Each transaction has a new producer,
// because Kafka refuses a producer's next transaction until it has written the markers.
func transactionWithOffsets(s *Session, n int) Operation {
	s.admin = s.client(firstProtocol())

	t, group := s.topic(n), freshName()
	partitions := each(t.partitions, func(p int32) kmsg.TxnOffsetCommitRequestTopicPartition {
		return kmsg.TxnOffsetCommitRequestTopicPartition{Partition: p, Offset: 1, LeaderEpoch: -1}
	})
	var id string
	var producer *kmsg.InitProducerIDResponse
	return Operation{
		Before: func() {
			id = freshName()
			producer = s.ask(initRequest(id)).(*kmsg.InitProducerIDResponse)
		},
		Timed: func() {
			s.ask(&kmsg.AddOffsetsToTxnRequest{TransactionalID: id, ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch, Group: group})
			s.ask(&kmsg.TxnOffsetCommitRequest{TransactionalID: id, ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch, Group: group,
				Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: t.name, Partitions: partitions}}})
			s.ask(&kmsg.EndTxnRequest{TransactionalID: id, ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch, Commit: true})
		},
	}
}

// transactionalIDs returns n ids without an open transaction. They stay for other rows.
func (s *Session) transactionalIDs(n int) []string {
	ids := numbered("transactional", n)
	s.together(n, func(i int) error {
		_, err := send(s.admin, initRequest(ids[i]))
		return err
	})
	return ids
}

func describeTransactions(s *Session, n int) Operation {
	return s.repeating(s.ask, &kmsg.DescribeTransactionsRequest{TransactionalIDs: s.transactionalIDs(n)}, "TransactionStates", n)
}

func listTransactions(s *Session, n int) Operation {
	s.transactionalIDs(n)
	req := kmsg.NewPtrListTransactionsRequest()
	req.TransactionalIDPattern = new("transactional.*") // other rows leave more ids on the faster cluster
	return Operation{Timed: func() { s.must(wantAtLeast(s.ask(req), "TransactionStates", n)) }}
}
