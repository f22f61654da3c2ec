//go:build e2e

package segments

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// changelog is what an exactly-once application keeps its state in.
var changelog = topic{Name: "changelog", Partitions: 1}

// TestCopyIsAsLargeAsItsSource copies a compressed log with transactions, which the cleaner has thinned out. The size of a copy
// by Produce is only logged: Kafka takes no batch with a gap that way.
func TestCopyIsAsLargeAsItsSource(t *testing.T) {
	s := newPair(t, nil, func(*harness.Node) {}, young)
	source, n := s.Node(1), s.Node(2)
	must(t, harness.RunCommand("install", n.Bin, filepath.Join(n.Dir, "lockstep")))
	s.createChangelog()
	end := s.writeChangelog()

	s.awaitCheckpoints()
	done := loaded(n, changelog)
	s.lose(n, changelog)
	s.await("the load", done)
	if growth := s.compareSizes("as segment files", source, n, end); growth > 1.2 {
		t.Errorf("the copy is %.2f times its source", growth)
	}

	s.restartUnder(n, "", "recovery.write_segments=false")
	s.WaitHealthyWithin(patience)
	s.awaitCheckpoints()
	s.lose(n, changelog)
	s.await("a copy", func(context.Context) error {
		if harness.Metric(t, n, "lockstep_copy_received_bytes_total") == 0 {
			return fmt.Errorf("node %d has received nothing", n.ID)
		}
		return nil
	})
	s.compareSizes("by Produce", source, n, end)
}

func (s *site) createChangelog() {
	req := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 20_000,
		Topics: []kmsg.CreateTopicsRequestTopic{harness.NewTopic(changelog.Name, 1, "cleanup.policy", "compact", "segment.ms", "1800000")}}
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](s.limited(), s.Node(1).KafkaAddr(), req)
	must(s.T, err)
	must(s.T, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

// writeChangelog writes each key about three times, and waits for the cleaner. It returns the log end offset.
func (s *site) writeChangelog() int64 {
	const keys = 6_000
	client, err := kgo.NewClient(append(harness.ClientOpts(s.Bootstrap()), kgo.TransactionalID("changelog"), kgo.DefaultProduceTopic(changelog.Name),
		kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(100_000), kgo.ProducerLinger(100*time.Millisecond))...)
	must(s.T, err)
	defer client.Close()

	transact := func(records ...*kgo.Record) {
		must(s.T, client.BeginTransaction())
		must(s.T, client.ProduceSync(s.limited(), records...).FirstErr())
		must(s.T, client.EndTransaction(s.limited(), kgo.TryCommit))
	}

	rng := rand.New(rand.NewPCG(1, 1))
	for range 30 {
		records := make([]*kgo.Record, keys/10)
		for i := range records {
			key := rng.IntN(keys)
			records[i] = kgo.KeyStringRecord(fmt.Sprint("customer-", key), fmt.Sprintf(
				`{"customer_id": %d, "status": "active", "currency": "EUR", "balance_cents": %d, "orders_total": %d, "updated_at": %d}`,
				key, rng.IntN(1e6), rng.IntN(300), time.Now().UnixMilli()))
		}
		transact(records...)
	}

	written := s.logOf(s.Node(1))
	last := &kgo.Record{Key: []byte("next"), Value: []byte("segment"), Timestamp: time.Now().Add(2000 * time.Second)}
	transact(last)
	s.await("the cleaner", func(context.Context) error {
		if now := s.logOf(s.Node(1)); now.bytes > written.bytes*8/10 || now.batches < written.batches/2 {
			return fmt.Errorf("the log has %+v, and had %+v", now, written)
		}
		return nil
	})
	return last.Offset + 2 // with the marker
}

// compareSizes waits for the copy, and returns how many times larger than its source it is.
func (s *site) compareSizes(way string, source, n *harness.Node, end int64) float64 {
	for reached := int64(0); reached < end; { // by Produce it is thousands of requests
		s.await("the progress of the copy", func(ctx context.Context) error {
			at, err := harness.EndOffset(ctx, n.Broker.Addr(), changelog.Name, 0)
			if err != nil || at < min(reached+end/10, end) {
				return errors.Join(err, fmt.Errorf("it ends at %d of %d", at, end))
			}

			reached = at
			return nil
		})
	}
	theirs, ours := s.logOf(source), s.logOf(n)

	growth := float64(ours.bytes) / float64(theirs.bytes)
	s.T.Logf("%s the copy is %.2f times its source: %+v, against %+v", way, growth, ours, theirs)
	s.WaitHealthyWithin(patience)
	s.Verify()
	return growth
}

type logSize struct{ bytes, batches, bytesOfFillers int }

func (s *site) logOf(n *harness.Node) (size logSize) {
	files, err := filepath.Glob(filepath.Join(n.Broker.DataDir(), changelog.Name+"-0", "*.log"))
	must(s.T, err)

	for _, file := range files {
		raw, _ := os.ReadFile(file) // the cleaner may have replaced it
		for b := (kmsg.RecordBatch{}); b.ReadFrom(raw) == nil; {
			const beforeLength, fillerTime = 12, 1
			bytes := beforeLength + int(b.Length)
			size.bytes, size.batches, raw = size.bytes+bytes, size.batches+1, raw[bytes:]
			if b.MaxTimestamp == fillerTime {
				size.bytesOfFillers += bytes
			}
		}
	}
	return size
}
