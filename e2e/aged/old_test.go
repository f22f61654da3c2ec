//go:build e2e

package aged

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// Each old topic's partitions begin this far below the offsets at which 32 bits wrap.
const belowWrap = 10

var (
	wraps = []int64{1 << 31, 1 << 32}

	oldPlain         = topic{"plain", 2}
	oldTransactional = topic{"transactional", 2}
)

const firstValue = "before Lockstep"

// startOld takes offsets, epochs and turns past their ends while a node is away.
func startOld(t *testing.T, opts harness.ClusterOpts) {
	if opts.Embedded {
		t.Skip("cannot run: the embedded broker wraps a producer's sequence one number earlier than Kafka")
	}

	opts.Seed = func(c *harness.Cluster) {
		brokers := cluster{Cluster: *c, patience: harness.BrokerReady}
		brokers.seedOldTopics()
	}
	c := newCluster(t, opts)
	c.Node(1).Must(t, "adopt", oldPlain.name, oldTransactional.name)
	c.awaitReplicas(oldPlain)
	c.awaitReplicas(oldTransactional)
	c.awaitTransactionsOn()

	c.Node(3).StopProxy(t)
	plain := c.writePastTheWrap()
	committed := c.transactPastTheEnds()
	c.startNode(c.Node(3))
	c.awaitReplicas(oldPlain)
	c.awaitReplicas(oldTransactional)

	c.expectValues(c.Node(1).KafkaAddr(), oldPlain, plain)
	c.expectValues(c.Node(1).KafkaAddr(), oldTransactional, committed)
	for _, n := range c.Nodes {
		c.expectValues(n.Broker.Addr(), oldPlain, plain)
		records := c.expectValues(n.Broker.Addr(), oldTransactional, committed)
		if records[1].ProducerID == records[len(records)-1].ProducerID {
			t.Errorf("no producer of broker %d has passed its last turn", n.ID)
		}
	}
	c.verify()

	c.deleteRecords(oldPlain, wraps)
	c.expectValues(c.Node(1).KafkaAddr(), oldPlain, plain[belowWrap:])
	c.verify()
	c.Trusted(t.Context())
}

// seedOldTopics gives every broker the same first batch at a high offset. That needs no fillers.
func (c *cluster) seedOldTopics() {
	topics := []topic{oldPlain, oldTransactional}
	for _, n := range c.Nodes {
		for _, t := range topics {
			c.await("a topic on a broker", func(ctx context.Context) error { return createAt(ctx, n.Broker.Addr(), t) })
			c.await("the partitions on a broker", func(ctx context.Context) error {
				_, err := brokerEnds(ctx, n, t)
				return err
			})
		}
	}

	ctx, cancel := context.WithTimeout(c.T.Context(), c.patience)
	defer cancel()
	c.inParallel(len(c.Nodes), len(c.Nodes), func(i int) error { return c.Nodes[i].Broker.Proc.Stop(ctx) })

	now := time.Now().UnixMilli()
	for p, wrap := range wraps {
		batch := harness.FixedBatch(firstValue).Fixed(func(b *kmsg.RecordBatch) {
			b.FirstOffset, b.PartitionLeaderEpoch = wrap-belowWrap, 0
			b.FirstTimestamp, b.MaxTimestamp = now, now
		})
		for _, n := range c.Nodes {
			for _, t := range topics {
				c.replaceLog(n.Broker, fmt.Sprintf("%s-%d", t.name, p), wrap-belowWrap, batch)
			}
		}
	}

	c.inParallel(len(c.Nodes), len(c.Nodes), func(i int) error { return c.Nodes[i].Broker.Start(ctx) })
}

// replaceLog makes the batch the only segment of a stopped broker's partition. The broker builds the indexes at its start.
func (c *cluster) replaceLog(b *harness.Broker, partition string, offset int64, batch []byte) {
	segment := filepath.Join(b.DataDir(), partition, fmt.Sprintf("%020d.log", offset))
	for name := range c.fileSizes(filepath.Dir(segment)) {
		if filepath.Base(name) != "partition.metadata" {
			c.must(os.Remove(name))
		}
	}
	c.must(os.WriteFile(segment, batch, 0o644))
}

// writePastTheWrap returns each partition's values. One batch has offsets on both sides of the wrap.
func (c *cluster) writePastTheWrap() []string {
	producer, err := c.newProducer()
	c.must(err)

	values := []string{firstValue}
	for sequence := int32(0); sequence < 2*belowWrap; sequence += 2 {
		batch := harness.Batch{ProducerID: producer, Sequence: sequence, Values: []string{fmt.Sprint(sequence), fmt.Sprint(sequence + 1)}}
		for range 2 { // the repeat must not be stored
			c.must(c.write(oldPlain, batch.Encode(), oldPlain.all()...))
		}
		values = append(values, batch.Values...)
	}
	return values
}

// transactPastTheEnds returns each partition's committed values.
func (c *cluster) transactPastTheEnds() []string {
	values := []string{firstValue}
	producers := map[int64]bool{}
	for i := range 8 {
		value := fmt.Sprint("committed ", i)
		producer, err := c.transact("old", oldTransactional, transaction{"aborted", kgo.TryAbort}, transaction{value, kgo.TryCommit})
		c.must(err)

		values = append(values, value)
		producers[producer] = true
	}

	if len(producers) == 1 {
		c.T.Error("the transactional id has not passed its last epoch")
	}
	return values
}

// expectValues reads each partition with read_committed, and returns the records of the first.
func (c *cluster) expectValues(addr string, t topic, want []string) []*kgo.Record {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), c.patience)
	defer cancel()
	client, err := kgo.NewClient(append(harness.ClientOpts([]string{addr}), harness.BrokerVersions(), kgo.ConsumeTopics(t.name),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))...)
	c.must(err)
	defer client.Close()

	records := make([][]*kgo.Record, t.partitions)
	for slices.ContainsFunc(records, func(got []*kgo.Record) bool { return len(got) < len(want) }) {
		fetches := client.PollFetches(ctx)
		c.must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { records[r.Partition] = append(records[r.Partition], r) })
	}

	for p, got := range records {
		var values []string
		for _, r := range got {
			values = append(values, string(r.Value))
		}
		if last := got[len(got)-1].Offset; !slices.Equal(values, want) || last <= wraps[p] {
			c.T.Errorf("%s/%d at %s has %q up to offset %d, want %q beyond %d", t.name, p, addr, values, last, want, wraps[p])
		}
	}
	return records[0]
}
