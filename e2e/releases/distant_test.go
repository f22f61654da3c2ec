//go:build e2e

package releases

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/links"
)

const (
	manyPartitions   = 1000
	distance         = 30 * time.Millisecond // a round trip between two machines
	distantTransfers = 9
	consumerGoal     = time.Second
)

// distantCluster has an application whose two consumers each read all partitions of one topic. One is in a group. The other, which
// has its own offsets, is timed.
type distantCluster struct {
	*harness.Cluster
	app    *application
	rounds int // of writeAndRead
}

// TestPausesOfConsumersOnDistantMachines prints how long librdkafka pauses after a transfer, when it validates its position in each
// moved partition with a request of its own. A pause depends on the machine's load, so only a consumer that stops fails the test.
func TestPausesOfConsumersOnDistantMachines(t *testing.T) {
	c := startDistantCluster(t, install(t, releasesNamed("librdkafka-2.16.0"))[0])

	report := fmt.Sprintf("The time from the start of a transfer until the consumer has read a later record from each of %d partitions. "+
		"The machines are %s apart, and the goal is %s.\n\n", manyPartitions, distance, consumerGoal) +
		"| Transfer | Command ended | Records acknowledged | Records read | OffsetForLeaderEpoch requests |\n|---|---|---|---|---|\n"
	row := func(name string, event func()) time.Duration {
		harness.Pause(t.Context(), transferEvery)
		before := c.validations()
		began := time.Now()
		event()
		ended := time.Since(began)
		written, read := c.writeAndRead()
		report += fmt.Sprintf("| %s | %.2f s | %.2f s | %.2f s | %.0f |\n", name, ended.Seconds(),
			written.Sub(began).Seconds(), read.Sub(began).Seconds(), c.validations()-before)
		return read.Sub(began)
	}

	row("none", func() {})
	var pauses []time.Duration
	for i := range distantTransfers {
		group, to := nextTransfer(t, c.Cluster, i)
		pauses = append(pauses, row(fmt.Sprintf("group %d to node %d", group, to), func() { transfer(t, c.Cluster, group, to) }))
	}
	t.Logf("%s\nThe median is %.2f s, and the longest %.2f s.", report, harness.Median(pauses).Seconds(), slices.Max(pauses).Seconds())
}

func startDistantCluster(t *testing.T, p program) *distantCluster {
	network := links.NewNetwork(t)
	c := &distantCluster{Cluster: harness.NewClusterWith(t, harness.ClusterOpts{Groups: raftGroups, PeerAddr: network.Addr,
		Settings: func(*harness.Node) []string { return []string{"raft.leader_rebalance_delay=1h"} }})}
	c.BringLeadersHome()
	c.CreateTopic(c.Node(1), p.name(), manyPartitions)

	env := []string{"ORDINARY_OFFSETS=" + strings.Repeat("0,", manyPartitions), "ORDINARY_SECOND_TOPIC="}
	c.app = startApplication(t, p, p.name(), harness.RunDir(t), c.Bootstrap(), env)
	c.writeAndRead()

	network.Apart(1, 2, distance)
	network.Apart(1, 3, distance)
	network.Apart(2, 3, distance)
	c.writeAndRead()
	return c
}

// writeAndRead writes a record to every partition. It returns when the last one was acknowledged, and when the last one was read.
func (c *distantCluster) writeAndRead() (written, read time.Time) {
	c.rounds++
	value := "round-" + strconv.Itoa(c.rounds)
	harness.WaitFor(c.T, "a record in every partition", time.Minute, func(ctx context.Context) error { return c.writeToAll(ctx, value) })
	written = time.Now()

	harness.WaitFor(c.T, "the consumer to read "+value, 2*time.Minute, func(context.Context) error {
		seen := map[int32]bool{}
		for _, e := range c.app.of("assigned") {
			if e.What == "ok" && e.Text == value && !seen[e.Partition] {
				seen[e.Partition] = true
				read = e.At
			}
		}
		if len(seen) < manyPartitions {
			return fmt.Errorf("it has read %d partitions", len(seen))
		}
		return nil
	})
	return written, read
}

// writeToAll sends each leader one request, so that no producer's backoff adds to the consumer's pause.
func (c *distantCluster) writeToAll(ctx context.Context, value string) error {
	leaders, err := harness.PartitionLeaders(ctx, c.Node(1), c.app.name(), manyPartitions)
	if err != nil {
		return err
	}

	batch := harness.FixedBatch(value).Encode()
	var requests errgroup.Group
	for _, n := range c.Nodes {
		req := harness.RawProduceRequest(c.app.name(), 0, nil, 10*time.Second)
		req.Topics[0].Partitions = nil
		for _, p := range harness.LedBy(leaders, n.ID) {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
		}
		requests.Go(func() error { return produce(ctx, n, req) })
	}
	return requests.Wait()
}

// produce returns the first error in the response.
func produce(ctx context.Context, n *harness.Node, req *kmsg.ProduceRequest) error {
	resp, err := harness.RawCall[*kmsg.ProduceResponse](ctx, n.KafkaAddr(), req)
	if err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return fmt.Errorf("partition %d at node %d: %w", p.Partition, n.ID, err)
			}
		}
	}
	return nil
}

// validations returns how many OffsetForLeaderEpoch requests of librdkafka's version have succeeded.
func (c *distantCluster) validations() (sum float64) {
	for _, n := range c.Nodes {
		sum += harness.Metric(c.T, n, `lockstep_requests_total{api="OffsetForLeaderEpoch",error="NONE",version="2"}`)
	}
	return sum
}
