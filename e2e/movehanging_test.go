//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestMoveAbortsNoHangingTransaction: Kafka may leave out the markers of a transaction that ends while it shuts down. That lasts
// only milliseconds, so the test cuts them off the logs.
func TestMoveAbortsNoHangingTransaction(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	m := &move{t: t, ctx: ctx}
	var loopback int
	c := harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, NoWait: true,
		Settings: func(*harness.Node) []string { return []string{"topics.adopt=all", "raft.founders=1"} },
		Prepare:  func(_ *testing.T, n *harness.Node) { loopback, n.Broker.Port = n.Broker.Port, n.KafkaPort },
		Seed: func(c *harness.Cluster) {
			n := c.Node(1)
			m.addr = n.KafkaAddr()
			m.commitAndAbort()

			n.Broker.Kill9(t)
			if cut := m.cutMarkers(n.Broker); cut != 3 {
				t.Fatalf("%d markers were cut off, want two in the topic and one among the offsets", cut)
			}
			n.Broker.Restart(t)

			n.Upstream = n.Broker.Machine.Addr(loopback)
			m.doctorNamesWhatHangs(c, n)

			n.Broker.Stop(t)
			n.Broker.Port = loopback
			m.must(n.Broker.WriteProperties())
			m.must(n.Broker.Spawn())
		}})

	harness.WaitFor(t, "the takeover", 2*time.Minute, func(context.Context) error {
		if len(c.LogLines("took over from the broker")) == 0 {
			return errors.New("the node has not logged it")
		}
		return nil
	})
	if hanging, waiting := c.LogLines("a transaction hangs"), c.LogLines("a topic was not adopted"); len(hanging) != 3 || len(waiting) != 1 {
		t.Fatalf("the node has logged %q and %q", hanging, waiting)
	}

	if out := m.cli(c.Node(1), "adopt", "payments", "--abort-open"); !strings.Contains(out, "may have been committed") {
		t.Errorf("adopt does not say what it has aborted:\n%s", out)
	}
	c.WaitHealthy()
	m.must(m.transact(m.producer("commits"), "2", kgo.TryCommit))
	if got := m.committed(m.addr, "2"); got != "[2]" {
		t.Errorf("committed are %s", got)
	}
}

func (m *move) doctorNamesWhatHangs(c *harness.Cluster, n *harness.Node) {
	m.must(n.WriteConfig(c.Nodes, filepath.Base(c.Dir), 3, "wal"))
	out, err := exec.CommandContext(m.ctx, n.Bin, "doctor", "--config", n.ConfFile(), "--set", "topics.adopt=all").CombinedOutput()
	for _, want := range []string{"in partition 0 of payments, from offset 0 on", "in partition 0 of payments, from offset 1 on", "abort --topic __consumer_offsets"} {
		if err == nil || !strings.Contains(string(out), want) {
			m.t.Fatalf("doctor does not say %q: %v\n%s", want, err, out)
		}
	}
}

// commitAndAbort ends two transactions, whose markers are then the last batches. The committed one has an offset too.
func (m *move) commitAndAbort() {
	m.must(harness.CreateTopic(m.ctx, m.addr, "payments", 1, 1))
	m.idle, m.open = m.producer("commits"), m.producer("aborts")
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
