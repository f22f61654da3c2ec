//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestJavaConsumerCommitSync: the leader's broker was restarted twice, so the
// leader epoch in its batches is higher than the other brokers'. A Java
// consumer that takes epochs from batches (harness.CommitSync does) would then ignore
// metadata of the next leader for ever. It must go on after the leader's death.
func TestJavaConsumerCommitSync(t *testing.T) {
	c := harness.SharedCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	const topic, partitions, count = "committed", 6, 100
	c.CreateTopic(c.Node(1), topic, partitions)
	leaders, err := harness.PartitionLeaders(ctx, c.Node(1), topic, partitions)
	if err != nil {
		t.Fatal(err)
	}
	victim := c.Node(leaders[0])
	for range 2 {
		victim.Broker.Stop(t)
		victim.Broker.Restart(t)
		c.WaitHealthy()
	}
	led := letLead(c, victim, topic, partitions)
	requireHigherEpoch(t, ctx, c, victim, topic, led[0])

	h := harness.NewHistory(topic)
	harness.ProduceAll(t, h, c.Bootstrap(), "before", partitions, count)
	consumer := harness.StartCommitSync(t, c.Dir, c.Bootstrap(), topic)
	consumer.WaitFor(t, h, "before the kill", func(all []string) bool {
		return harness.RecordsSeen(all, "before") == count*partitions && harness.CommittedAfterLast(all)
	})

	c.KillNode(victim.ID)
	t.Logf("killed node %d, leader of partitions %v", victim.ID, led)
	harness.ProduceAll(t, h, c.Bootstrap(), "after", partitions, count)
	begin := time.Now()
	consumer.WaitFor(t, h, "after the kill", func(all []string) bool {
		return harness.RecordsSeen(all, "after") == count*partitions && harness.CommittedAfterLast(all)
	})
	t.Logf("the consumer had read and committed all new records %s after they were acknowledged", time.Since(begin).Round(time.Millisecond))
	consumer.Stop(t)

	c.RestartNode(victim.ID)
	c.WaitHealthy()
	c.WaitBrokersHold(c.Nodes, topic, h.Ends())
	h.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	c.Verify()
}

// letLead returns the partitions that a node leads, waiting for the rebalance
// that follows its return and, failing that, stopping other leaders' proxies,
// which touches no broker.
func letLead(c *harness.Cluster, n *harness.Node, topic string, partitions int32) []int32 {
	c.T.Helper()
	for range 10 {
		var led []int32
		ctx, cancel := context.WithTimeout(c.T.Context(), 15*time.Second)
		err := harness.WaitUntil(ctx, 200*time.Millisecond, func(ctx context.Context) error {
			leaders, err := harness.PartitionLeaders(ctx, n, topic, partitions)
			if err != nil {
				return err
			}
			if led = harness.LedBy(leaders, n.ID); len(led) == 0 {
				return fmt.Errorf("leaders are %v", leaders)
			}
			return nil
		})
		cancel()
		if err == nil {
			return led
		}
		leaders, err := harness.PartitionLeaders(c.T.Context(), n, topic, partitions)
		if err != nil || leaders[0] == n.ID {
			continue
		}
		c.Node(leaders[0]).StopProxy(c.T)
		c.Node(leaders[0]).StartProxy(c.T)
		c.WaitHealthy()
	}
	c.T.Fatalf("node %d came to lead no partition of %s", n.ID, topic)
	return nil
}

// requireHigherEpoch makes sure that the trap is set: the victim's broker is at
// a higher epoch than the others'.
func requireHigherEpoch(t *testing.T, ctx context.Context, c *harness.Cluster, victim *harness.Node, topic string, partition int32) {
	t.Helper()
	epochs := map[int]int32{}
	for _, n := range c.Nodes {
		e, err := harness.LeaderEpochs(ctx, n.Broker.Addr(), topic)
		if err != nil {
			t.Fatal(err)
		}
		epochs[n.ID] = e[partition]
	}
	t.Logf("leader epochs of partition %d by node: %v", partition, epochs)
	for _, n := range c.Others(victim.ID) {
		if epochs[n.ID] >= epochs[victim.ID] {
			t.Fatalf("node %d's broker is at leader epoch %d, node %d's at %d: this would prove nothing", victim.ID, epochs[victim.ID], n.ID, epochs[n.ID])
		}
	}
}
