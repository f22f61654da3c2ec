//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// compactsAtOnce makes a broker's cleaner quick.
func compactsAtOnce(_ *testing.T, n *harness.Node) {
	n.Broker.Settings = append(n.Broker.Settings, "log.cleaner.backoff.ms=500", "log.retention.check.interval.ms=1000")
}

// TestCompactionSwitched makes a topic that exists a compacted one, and back,
// while records arrive and every log is read through all the time. Records without
// a key are in the log from before. In between a broker is killed, and another one
// loses its disk and gets everything again, from the Raft log and from a peer.
func TestCompactionSwitched(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Prepare: compactsAtOnce,
		Settings: func(n *harness.Node) []string { return append(shortLog(n), "recovery.scrub_interval=2s") }})
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	const partitions, topic = 3, "switched"
	c.CreateTopic(c.Node(1), topic, partitions)
	alterTopic(t, ctx, c.Node(1), topic, 0, map[string]string{"segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01", "max.compaction.lag.ms": "1000"})
	k := newKeyed(topic)
	k.produce(t, c.Bootstrap(), partitions, 300)
	keyless(ctx, t, c, topic, partitions, 300)

	k.underLoad(t, c.Bootstrap(), partitions, func() {
		alterTopic(t, ctx, c.Node(2), topic, 0, map[string]string{"cleanup.policy": "compact"})
		if err := sendKeyless(ctx, c.Bootstrap(), topic, partitions, 1); err == nil {
			t.Error("a compacted topic takes records without a key")
		}
		c.Node(3).Broker.Kill9(t)
		c.RestartBrokerOf(c.Node(3))
	})
	k.awaitHoles(ctx, t, c)
	c.WaitHealthy()
	c.Verify()

	k.underLoad(t, c.Bootstrap(), partitions, func() { wipeBroker(c, ctx, c.Node(2)) })
	waitComplete(c, ctx, c.Node(2), topic, k.ends)
	c.WaitHealthy()
	c.Verify()

	k.underLoad(t, c.Bootstrap(), partitions, func() {
		alterTopic(t, ctx, c.Node(3), topic, 0, map[string]string{"cleanup.policy": "delete"})
		c.KillNode(1)
		c.RestartNode(1)
	})
	keyless(ctx, t, c, topic, partitions, 30)
	// A copy that is made now has no offset gaps of its own making.
	k.underLoad(t, c.Bootstrap(), partitions, func() { wipeBroker(c, ctx, c.Node(1)) })
	waitComplete(c, ctx, c.Node(1), topic, k.ends)
	c.WaitHealthy()
	alterTopic(t, ctx, c.Node(1), topic, 0, map[string]string{"cleanup.policy": "compact"})
	k.produce(t, c.Bootstrap(), partitions, 300)
	c.WaitBrokersHold(c.Nodes, topic, k.ends)
	c.Verify()
	k.newest(ctx, t, c.Bootstrap())
	if lines := c.LogLines("partition quarantined"); len(lines) > 0 {
		t.Errorf("%d partitions were quarantined, first: %s", len(lines), lines[0])
	}
	if lines := c.LogLines("refuses a committed batch"); len(lines) > 0 {
		t.Errorf("committed batches were refused: %s", lines[0])
	}
}

// wipeBroker kills a broker and starts it with an empty disk.
func wipeBroker(c *harness.Cluster, ctx context.Context, n *harness.Node) {
	c.T.Helper()
	n.Broker.Kill9(c.T)
	if err := os.RemoveAll(n.Broker.DataDir()); err != nil {
		c.T.Fatal(err)
	}
	if err := n.Broker.Format(ctx); err != nil {
		c.T.Fatal(err)
	}
	c.RestartBrokerOf(n)
}

func keyless(ctx context.Context, t *testing.T, c *harness.Cluster, topic string, partitions int32, n int) {
	t.Helper()
	if err := sendKeyless(ctx, c.Bootstrap(), topic, partitions, n); err != nil {
		t.Fatal(err)
	}
}

// sendKeyless sends n records without a key to each partition, every third with
// one, so that batches have both.
func sendKeyless(ctx context.Context, bootstrap []string, topic string, partitions int32, n int) error {
	cl, err := kgo.NewClient(append(harness.ClientOpts(bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(5*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	var records []*kgo.Record
	for i := range n {
		for p := range partitions {
			r := &kgo.Record{Topic: topic, Partition: p, Value: fmt.Appendf(nil, "without %d", i)}
			if i%3 == 2 {
				r.Key = []byte("other")
			}
			records = append(records, r)
		}
	}
	return cl.ProduceSync(ctx, records...).FirstErr()
}

// newest reads the topic from its start and holds it to the newest record of each
// key.
func (k *keyed) newest(ctx context.Context, t *testing.T, bootstrap []string) {
	t.Helper()
	from := make(map[int32]kgo.Offset)
	left := make(map[int32]int64)
	for p, end := range k.ends {
		from[p], left[p] = kgo.NewOffset().AtStart(), end
	}
	cl, err := kgo.NewClient(append(harness.ClientOpts(bootstrap), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{k.topic: from}))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	got := make(map[int32]map[string]int64)
	for len(left) > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err0(); err != nil {
			t.Fatalf("consume %s, left %v: %v", k.topic, left, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if string(r.Key) == "lockstep.filler" {
				t.Errorf("a consumer is given the filler at %d/%d", r.Partition, r.Offset)
			}
			if got[r.Partition] == nil {
				got[r.Partition] = make(map[string]int64)
			}
			got[r.Partition][string(r.Key)] = r.Offset
			if r.Offset+1 >= k.ends[r.Partition] {
				delete(left, r.Partition)
			}
		})
	}
	for p, keys := range k.last {
		for key, offset := range keys {
			if got[p][key] != offset {
				t.Errorf("%s/%d: the newest record of %s is at offset %d, read %d", k.topic, p, key, offset, got[p][key])
			}
		}
	}
}
