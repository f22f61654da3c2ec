//go:build e2e

package protocol

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// largestRequest is told of everything that a client writes.
type largestRequest struct{ produce, broken atomic.Int64 }

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (l *largestRequest) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, n int, _, _ time.Duration, err error) {
	if err != nil {
		l.broken.Add(1)
	}
	if key == int16(kmsg.Produce) {
		l.produce.Store(max(l.produce.Load(), int64(n)))
	}
}

// fillDefaultClient gives franz-go, as it comes, records faster than they are
// acknowledged: it puts a batch of up to a megabyte for each of a node's partitions
// into one request.
func fillDefaultClient(t *testing.T, c *harness.Cluster) {
	t.Helper()
	const topic, partitions, records = "default-client", 48, 6000
	c.CreateTopic(c.Node(1), topic, partitions)
	largest := new(largestRequest)
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.DefaultProduceTopic(topic), kgo.WithHooks(largest))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	r := rand.NewChaCha8([32]byte{2})
	var acked atomic.Int64
	for i := range records {
		value := make([]byte, 10_000)
		_, _ = r.Read(value)
		cl.Produce(ctx, &kgo.Record{Key: fmt.Appendf(nil, "k%d", i), Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("record %d: %v", i, err)
				return
			}
			acked.Add(1)
		})
	}
	if err := cl.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	t.Logf("franz-go with its defaults: %d records of 10 kB acknowledged, the largest request had %.1f MB", acked.Load(), float64(largest.produce.Load())/1e6)
	if acked.Load() != records || largest.broken.Load() > 0 {
		t.Errorf("%d of %d records are acknowledged, %d connections broke while they were written to", acked.Load(), records, largest.broken.Load())
	}
	if largest.produce.Load() < 8<<20 {
		t.Errorf("the largest request had %d bytes: this test is about larger ones", largest.produce.Load())
	}
}
