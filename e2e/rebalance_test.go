//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// placedGroups is raft.groups: the catalog's and five that move.
const placedGroups = 6

// TestReplicationFactor grows a cluster from three nodes to five and has its
// groups spread with lockstep rebalance, under load and with a kill -9 of a
// node, broker and proxy, in between. In the end each partition is on exactly
// three brokers, which have the same, and nothing is lost or repeated.
func TestReplicationFactor(t *testing.T) {
	const topic, partitions, factor = "placed", 10, 3
	c := harness.NewClusterWith(t, harness.ClusterOpts{Spare: 2, Groups: placedGroups})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	rebalance(t, ctx, c.Node(1)) // five nodes come to groups that have places
	// One that leaves its replicas to the cluster is shown with all that there are.
	if err := harness.CreateTopic(ctx, c.Node(1).KafkaAddr(), topic, partitions, -1); err != nil {
		t.Fatal(err)
	}
	c.WaitLed(topic, partitions)
	const again = "again"
	c.CreateTopic(c.Node(2), again, partitions)
	harness.ProduceAll(t, harness.NewHistory(again), c.Bootstrap(), "old", partitions, 50)
	bootstrap := c.Bootstrap()
	for _, n := range c.Spare {
		bootstrap = append(bootstrap, n.KafkaAddr())
	}
	w := harness.StartWorkload(t, bootstrap, topic, partitions, 50*time.Millisecond, "p1")
	m := &membership{c: c, w: w, ctx: ctx, partitions: partitions}
	for id := 4; id <= 5; id++ {
		m.arrive(id)
	}
	if on := replicas(t, ctx, c.Node(5), topic); slices.ContainsFunc(on[0], func(id int32) bool { return id > 3 }) {
		t.Fatalf("a partition moved before the rebalance: %v", on)
	}
	moved := make(chan struct{})
	begin := time.Now()
	go func() {
		defer close(moved)
		rebalance(t, ctx, c.Node(1))
	}()
	m.bounce(c.Node(2))
	select {
	case <-moved:
	case <-ctx.Done():
		t.Fatal("the rebalance did not end")
	}
	t.Logf("rebalanced after %s, with a kill of node 2 meanwhile", time.Since(begin).Round(100*time.Millisecond))
	m.flows("after the rebalance")
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	if err := w.WaitConsumed(flush); err != nil {
		t.Errorf("consumer did not reach the last acknowledged record: %v", err)
	}
	checkPlaced(c, ctx, w, topic, partitions, factor)
	c.Verify()
	remakeTopic(c, ctx, again, partitions)
}

// remakeTopic deletes a topic that brokers hold in part, or have given up, and makes
// another one of its name.
func remakeTopic(c *harness.Cluster, ctx context.Context, topic string, partitions int32) {
	t := c.T
	t.Helper()
	if err := harness.DeleteTopic(ctx, c.Nodes[4].KafkaAddr(), topic); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "every broker to delete it", time.Minute, func(ctx context.Context) error {
		for _, n := range c.Nodes {
			if _, err := harness.Metadata(ctx, n.Broker.Addr(), topic); !harness.IsUnknownTopic(err) {
				return fmt.Errorf("broker of node %d: %w", n.ID, harness.ErrNotYet(err))
			}
		}
		return nil
	})
	if err := harness.CreateTopic(ctx, c.Nodes[3].KafkaAddr(), topic, partitions, 1); err != nil {
		t.Fatal(err)
	}
	c.WaitLed(topic, partitions)
	h := harness.NewHistory(topic)
	harness.ProduceAll(t, h, c.Bootstrap(), "new", partitions, 50)
	for _, n := range c.Nodes {
		d, err := harness.ReadTo(ctx, []string{n.KafkaAddr()}, topic, h.Ends())
		if err != nil {
			t.Fatal(err)
		}
		h.Check(map[int]harness.Dump{n.ID: d}, partitions).Report(t)
	}
	c.Verify()
}

// arrive lets a node in that gets no group but the catalog's.
func (m *membership) arrive(id int) {
	c, t := m.c, m.c.T
	t.Helper()
	n, old := c.Node(id), c.Nodes[0]
	m.prepare(n, true)
	n.Upstream = n.Broker.Addr()
	if err := n.WriteConfig(append(slices.Clone(c.Nodes), n), m.clusterID(old), placedGroups, harness.EnvOr("E2E_LOG_STORE", "wal")); err != nil {
		t.Fatal(err)
	}
	m.order(old, "add", strconv.Itoa(id), "--address", n.RaftAddr())
	n.StartProxy(t)
	m.isWith(old, id, "member", func(votes []int) bool { return slices.Equal(votes, []int{0}) })
	c.Nodes, c.Spare = append(c.Nodes, n), slices.DeleteFunc(slices.Clone(c.Spare), func(s *harness.Node) bool { return s == n })
	harness.WaitFor(t, "clients to be shown the node", time.Minute, func(ctx context.Context) error {
		_, err := harness.PartitionLeaders(ctx, n, "placed", m.partitions)
		return err
	})
}

func rebalance(t *testing.T, ctx context.Context, via *harness.Node) {
	t.Helper()
	out, err := via.CLI(ctx, "rebalance")
	if err != nil {
		t.Errorf("lockstep rebalance: %v", err)
	}
	t.Logf("lockstep rebalance:\n%s", out)
}

// replicas are the nodes of each partition, as a node tells clients.
func replicas(t *testing.T, ctx context.Context, via *harness.Node, topic string) map[int32][]int32 {
	t.Helper()
	md, err := harness.Metadata(ctx, via.KafkaAddr(), topic)
	if err != nil {
		t.Fatal(err)
	}
	out := make(map[int32][]int32)
	for _, p := range md.Topics[0].Partitions {
		if len(p.ISR) != len(p.Replicas) || !slices.Contains(p.Replicas, p.Leader) {
			t.Errorf("partition %d has replicas %v, in sync %v, leader %d", p.Partition, p.Replicas, p.ISR, p.Leader)
		}
		out[p.Partition] = p.Replicas
	}
	return out
}

// checkPlaced reads every broker itself, past the proxies. A partition's
// replicas have everything, in the same order; other brokers have nothing of
// it, or what they had when they gave it up.
func checkPlaced(c *harness.Cluster, ctx context.Context, w *harness.Workload, topic string, partitions int32, factor int) {
	c.T.Helper()
	on := replicas(c.T, ctx, c.Nodes[0], topic)
	ends := w.H.Ends()
	load := make(map[int32]int)
	whole := make(map[int]harness.Dump) // by the number of the replica: a whole topic out of several brokers
	for p := range partitions {
		if len(on[p]) != factor {
			c.T.Errorf("partition %d is on nodes %v, want %d", p, on[p], factor)
		}
		for i, id := range on[p] {
			load[id]++
			n := c.Node(int(id))
			harness.WaitFor(c.T, fmt.Sprintf("node %d to hold partition %d", id, p), 30*time.Second, func(ctx context.Context) error {
				end, err := harness.EndOffset(ctx, n.Broker.Addr(), topic, p)
				if err == nil && end < ends[p] {
					err = fmt.Errorf("it ends at %d of %d", end, ends[p])
				}
				return err
			})
			d, err := harness.ReadBroker(ctx, n.Broker.Addr(), topic, partitions)
			if err != nil {
				c.T.Fatalf("node %d: %v", id, err)
			}
			if whole[i] == nil {
				whole[i] = make(harness.Dump)
			}
			whole[i][p] = d[p]
		}
		for _, n := range c.Nodes {
			if slices.Contains(on[p], int32(n.ID)) {
				continue
			}
			end, err := harness.EndOffset(ctx, n.Broker.Addr(), topic, p)
			if err != nil || end >= ends[p] || n.ID > 3 && end > 0 {
				c.T.Errorf("node %d does not hold partition %d, and its broker ends at %d of %d: %v", n.ID, p, end, ends[p], err)
			}
		}
	}
	if len(load) != len(c.Nodes) {
		c.T.Errorf("not every node holds something: %v", load)
	}
	w.H.Check(whole, partitions).Report(c.T)
}
