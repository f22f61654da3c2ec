//go:build e2e

package e2e

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestTruncationWithTransactions: every broker refuses a transaction's batch, and another
// transaction's marker is committed behind it. The truncation removes both. The marker comes again,
// and the sequences of the applier and of the refused batch's transaction go on.
func TestTruncationWithTransactions(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: &harness.Sabotaged})
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c.CreateTopic(c.Node(1), poisonTopic, 1)
	r := &poisonRun{t: t, ctx: ctx, c: c}
	good, bad := newTransactor(t, c, "good"), newTransactor(t, c, "bad")
	r.plain("plain 1", "plain 2")
	good.write(poisonTopic, 1, "committed 1")
	good.commit()
	r.plain("plain 3")
	good.write(poisonTopic, 1, "committed 2")
	bad.write(poisonTopic, 1, "aborted 1")

	// Nothing is truncated while a node cannot be asked.
	lead := r.leader()
	away := c.Others(lead.ID)[0]
	away.StopProxy(t)
	lead, _ = r.leaderAmong(lead, c.Others(lead.ID)[1])
	answer := r.poisonIn(bad.Client, "bad", 1, lead)
	offset := r.refused(lead, 0)
	good.commit()
	r.awaitOpen(lead, 1) // the marker is in the log
	away.StartProxy(t)
	r.cutEverywhere(offset)
	if err := <-answer; !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("the producer of the refused batch got %v", err)
	}

	bad.produce(poisonTopic, 1, "aborted 2")
	if err := bad.EndTransaction(ctx, kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	r.plain("plain 4")
	good.write(poisonTopic, 1, "committed 3")
	good.commit()
	const records, markers = 9, 4
	c.WaitBrokersHold(c.Nodes, poisonTopic, map[int32]int64{0: records + markers})
	for _, n := range c.Nodes {
		readsCommitted(t, []string{n.Broker.Addr()}, poisonTopic, 1,
			"plain 1", "plain 2", "committed 1", "plain 3", "committed 2", "plain 4", "committed 3")
	}
	c.WaitHealthy()
	if lines := c.LogLines("partition quarantined"); len(lines) > 0 {
		t.Errorf("quarantines: %q", lines)
	}
	c.Verify()
}

// plain writes records outside any transaction.
func (r *poisonRun) plain(values ...string) {
	r.t.Helper()
	cl, err := kgo.NewClient(harness.ClientOpts(r.c.Bootstrap())...)
	if err != nil {
		r.t.Fatal(err)
	}
	defer cl.Close()
	for _, v := range values {
		if err := cl.ProduceSync(r.ctx, &kgo.Record{Topic: poisonTopic, Value: []byte(v)}).FirstErr(); err != nil {
			r.t.Fatalf("produce %q: %v", v, err)
		}
	}
}

// poisonIn sends poison as the next batch of a client's open transaction, past the client.
func (r *poisonRun) poisonIn(cl *kgo.Client, id string, sequence uint32, to *harness.Node) <-chan error {
	r.t.Helper()
	producer, epoch, err := cl.ProducerID(r.ctx)
	if err != nil {
		r.t.Fatal(err)
	}
	const checksum, attributes, producerID, producerEpoch, baseSequence, transactional = 17, 21, 43, 51, 53, 0x10
	b := poisoned("garbage")
	binary.BigEndian.PutUint16(b[attributes:], transactional)
	binary.BigEndian.PutUint64(b[producerID:], uint64(producer))
	binary.BigEndian.PutUint16(b[producerEpoch:], uint16(epoch))
	binary.BigEndian.PutUint32(b[baseSequence:], sequence)
	binary.BigEndian.PutUint32(b[checksum:], crc32.Checksum(b[attributes:], harness.Castagnoli))
	req := harness.RawProduceRequest(poisonTopic, 0, b, time.Minute)
	req.TransactionID = &id
	answer := make(chan error, 1)
	go func() {
		resp, err := harness.RawCall[*kmsg.ProduceResponse](r.ctx, to.KafkaAddr(), req)
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		answer <- err
	}()
	return answer
}

// awaitOpen returns when a node's state machine has so many open transactions in the partition.
func (r *poisonRun) awaitOpen(n *harness.Node, want int) {
	r.t.Helper()
	harness.WaitFor(r.t, "the end of a transaction", 30*time.Second, func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.DescribeProducersResponse](ctx, n.KafkaAddr(),
			&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: poisonTopic, Partitions: []int32{0}}}})
		if err != nil {
			return err
		}
		p := resp.Topics[0].Partitions[0]
		open := slices.DeleteFunc(p.ActiveProducers, func(a kmsg.DescribeProducersResponseTopicPartitionActiveProducer) bool {
			return a.CurrentTxnStartOffset < 0
		})
		if len(open) != want {
			return fmt.Errorf("%d are open, error code %d", len(open), p.ErrorCode)
		}
		return nil
	})
}
