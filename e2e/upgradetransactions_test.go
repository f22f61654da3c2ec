//go:build e2e

package e2e

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// noTransactionsYet fails unless every node refuses a transactional producer in a way that clients
// report, and do not retry.
func noTransactionsYet(t *testing.T, c *harness.Cluster) {
	t.Helper()
	req := &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: new("early"), TransactionTimeoutMillis: 10_000, ProducerID: -1, ProducerEpoch: -1}
	for _, n := range c.Nodes {
		harness.WaitFor(t, "the refusal of a transactional producer", time.Minute, func(ctx context.Context) error {
			resp, err := harness.RawCall[*kmsg.InitProducerIDResponse](ctx, n.KafkaAddr(), req)
			switch {
			case err != nil:
				return err
			case resp.ErrorCode == 0:
				t.Fatalf("node %d offers transactions while a member has the older build", n.ID)
			case resp.ErrorCode != kerr.InvalidTransactionTimeout.Code:
				return kerr.ErrorForCode(resp.ErrorCode)
			}
			return nil
		})
	}
}

// waitTransactions returns when a transaction with all partitions of a new topic is on every broker.
func waitTransactions(t *testing.T, c *harness.Cluster) {
	t.Helper()
	const topic, partitions = "transactions", 3
	c.CreateTopic(c.Node(1), topic, partitions)
	harness.WaitFor(t, "a transaction", time.Minute, func(ctx context.Context) error {
		cl, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.TransactionalID("late"), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		if err != nil {
			return err
		}
		defer cl.Close()
		if err := cl.BeginTransaction(); err != nil {
			return err
		}
		var records []*kgo.Record
		for p := range int32(partitions) {
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte("committed")})
		}
		return errors.Join(cl.ProduceSync(ctx, records...).FirstErr(), cl.EndTransaction(ctx, kgo.TryCommit))
	})
	c.WaitBrokersHold(c.Nodes, topic, map[int32]int64{0: 2, 1: 2, 2: 2})
}
