//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/e2e/harness"
)

// TestMoveKeepsACommitWithoutMarkers: Kafka leaves out the markers of a transaction that ends while it shuts down. That lasts
// only milliseconds, so the test cuts them off the logs.
func TestMoveKeepsACommitWithoutMarkers(t *testing.T) {
	t.Run("a commit raises the epoch", func(t *testing.T) { moveWithoutMarkers(t) })
	t.Run("an older producer", func(t *testing.T) { moveWithoutMarkers(t, kgo.MaxVersions(kversion.V2_5_0())) })
}

func moveWithoutMarkers(t *testing.T, opts ...kgo.Opt) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	m := &move{t: t, ctx: ctx}
	var loopback int
	harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1,
		Settings: func(*harness.Node) []string { return []string{"topics.adopt=all", "raft.founders=1"} },
		Prepare:  func(_ *testing.T, n *harness.Node) { loopback, n.Broker.Port = n.Broker.Port, n.KafkaPort },
		Seed: func(c *harness.Cluster) {
			n := c.Node(1)
			m.addr = n.KafkaAddr()
			m.commitAndAbort(opts)

			n.Broker.Kill9(t)
			if cut := m.cutMarkers(n.Broker); cut != 3 {
				t.Fatalf("%d markers were cut off, want two in the topic and one among the offsets", cut)
			}

			n.Upstream, n.Broker.Port = n.Broker.Machine.Addr(loopback), loopback
			m.must(n.Broker.WriteProperties())
			m.must(n.Broker.Spawn())
		}})

	m.must(m.transact(m.idle, "2", kgo.TryCommit))
	if got := m.committed(m.addr, "2"); got != "[1 2]" {
		t.Errorf("committed are %s", got)
	}

	resp, err := harness.RawCall[*kmsg.OffsetFetchResponse](ctx, m.addr, &kmsg.OffsetFetchRequest{Version: 2, Group: "books"})
	if err != nil || len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].Offset != 1 {
		t.Errorf("the transaction's offset: %+v, %v", resp, err)
	}
}

// commitAndAbort ends two transactions, whose markers are then the last batches. The committed one has an offset too.
func (m *move) commitAndAbort(opts []kgo.Opt) {
	m.must(harness.CreateTopic(m.ctx, m.addr, "payments", 1, 1))
	m.idle, m.open = m.producer("commits", opts...), m.producer("aborts", opts...)
	harness.WaitFor(m.t, "the group's coordinator", time.Minute, func(ctx context.Context) error {
		resp, err := (&kmsg.OffsetFetchRequest{Group: "books"}).RequestWith(ctx, m.idle)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})

	m.must(m.idle.BeginTransaction())
	m.must(m.idle.ProduceSync(m.ctx, kgo.StringRecord("1")).FirstErr())

	id, epoch, err := m.idle.ProducerID(m.ctx)
	m.must(err)
	for _, req := range []kmsg.Request{
		&kmsg.AddOffsetsToTxnRequest{TransactionalID: "commits", ProducerID: id, ProducerEpoch: epoch, Group: "books"},
		&kmsg.TxnOffsetCommitRequest{TransactionalID: "commits", ProducerID: id, ProducerEpoch: epoch, Group: "books", Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "payments", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1}}}}},
	} {
		_, err := m.idle.Request(m.ctx, req)
		m.must(err)
	}

	m.must(m.transact(m.open, "aborted", kgo.TryAbort))
	m.must(m.idle.EndTransaction(m.ctx, kgo.TryCommit))
	harness.WaitFor(m.t, "both to be complete", time.Minute, func(ctx context.Context) error {
		list := &kmsg.ListTransactionsRequest{StateFilters: []string{"CompleteCommit", "CompleteAbort"}}
		resp, err := harness.RawCall[*kmsg.ListTransactionsResponse](ctx, m.addr, list)
		if err != nil || len(resp.TransactionStates) != 2 {
			return errors.Join(err, fmt.Errorf("%+v", resp))
		}
		return nil
	})
}

// cutMarkers ends the logs of the topic and of the offsets before their first marker, and counts the batches that are gone.
func (m *move) cutMarkers(b *harness.Broker) (cut int) {
	const segment = "00000000000000000000.log"
	files, err := filepath.Glob(filepath.Join(b.DataDir(), "__consumer_offsets-*", segment))
	m.must(err)

	for _, file := range append(files, filepath.Join(b.DataDir(), "payments-0", segment)) {
		raw, err := os.ReadFile(file)
		m.must(err)

		keep := len(raw)
		for rest := raw; len(rest) > 0; {
			var batch kmsg.RecordBatch
			m.must(batch.ReadFrom(rest))
			if control := batch.Attributes&0x20 != 0; control || keep < len(raw) {
				keep = min(keep, len(raw)-len(rest))
				cut++
			}
			rest = rest[12+batch.Length:] // the length counts neither the offset nor itself
		}
		m.must(os.Truncate(file, int64(keep)))
	}
	return cut
}
