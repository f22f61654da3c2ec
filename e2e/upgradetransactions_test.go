//go:build e2e

package e2e

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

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
