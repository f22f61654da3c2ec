//go:build e2e

package e2e

import (
	"context"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestRecreate deletes a topic and creates it again under the same name while
// one node is down. When the node is back, no record of the former topic is on
// any broker or given to any client.
func TestRecreate(t *testing.T) {
	c := harness.SharedCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	const topic, partitions = "recreated", 6
	const down = 3
	c.CreateTopic(c.Node(1), topic, partitions)
	old := harness.NewHistory(topic)
	harness.ProduceAll(t, old, c.Bootstrap(), "old", partitions, 200)
	c.WaitBrokersHold(c.Nodes, topic, old.Ends())

	c.KillNode(down)
	up := c.Others(down)
	c.WaitLed(topic, partitions)
	if err := harness.DeleteTopic(ctx, up[0].KafkaAddr(), topic); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the deletion", 20*time.Second, func(ctx context.Context) error {
		for _, n := range up {
			if _, err := harness.Metadata(ctx, n.KafkaAddr(), topic); !harness.IsUnknownTopic(err) {
				return harness.ErrNotYet(err)
			}
		}
		return nil
	})
	c.CreateTopic(up[1], topic, partitions)
	h := harness.NewHistory(topic)
	harness.ProduceAll(t, h, []string{up[0].KafkaAddr(), up[1].KafkaAddr()}, "new", partitions, 50)

	c.RestartNode(down)
	c.WaitHealthy()
	harness.ProduceAll(t, h, c.Bootstrap(), "newer", partitions, 50)
	c.WaitBrokersHold(c.Nodes, topic, h.Ends())
	h.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	for _, n := range c.Nodes {
		d, err := harness.ReadTo(ctx, []string{n.KafkaAddr()}, topic, h.Ends())
		if err != nil {
			t.Fatal(err)
		}
		h.Check(map[int]harness.Dump{n.ID: d}, partitions).Report(t)
	}
	c.Verify()
}
