//go:build e2e

package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestQuorumLost makes a cluster of the one node that is left, by the command
// for it, while the others' disks are away: everything that had reached it is
// there, it takes records, and a node of the old cluster that comes back with
// its forked log is refused.
func TestQuorumLost(t *testing.T) {
	c := harness.NewCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	const topic, partitions = "quorum", 6
	left, old := c.Node(1), c.Node(2)
	c.CreateTopic(left, topic, partitions)
	h := harness.NewHistory(topic)
	harness.ProduceAll(t, h, c.Bootstrap(), "by-three", partitions, 100)
	c.WaitBrokersHold(c.Nodes, topic, h.Ends())
	c.KillNode(2)
	c.KillNode(3)
	c.KillNode(1)

	plan, err := harness.RunTool(ctx, left.Bin, "recover", "--config", left.ConfFile())
	if err == nil || !strings.Contains(plan, "LONGEST GAP") || !strings.Contains(plan, "nothing was changed") {
		t.Errorf("recover without consent: %v: %s", err, plan)
	}
	t.Log(plan)
	h.ExpectGaps(left.Recover(t)[topic])
	c.RestartNode(1)
	harness.WaitFor(t, "leaders on the node that is left", harness.HealthyWithin, func(ctx context.Context) error {
		_, err := harness.PartitionLeaders(ctx, left, topic, partitions)
		return err
	})
	c.WaitBrokersHold([]*harness.Node{left}, topic, h.Ends())
	harness.ProduceAll(t, h, []string{left.KafkaAddr()}, "by-one", partitions, 100)

	c.RestartNode(2)
	harness.WaitFor(t, "the old node to be refused", harness.HealthyWithin, func(ctx context.Context) error {
		if !old.Proc.Exited() {
			if s, err := old.Status(ctx); err == nil && len(s.Leaders()) > 0 {
				t.Fatalf("node 2 knows leaders %v", s.Leaders())
			}
			return errors.New("node 2 runs")
		}
		if len(old.LogLines("the cluster was recovered without this node")) == 0 {
			t.Fatal("node 2 ended and does not say why")
		}
		return nil
	})
	harness.ProduceAll(t, h, []string{left.KafkaAddr()}, "after", partitions, 20)
	c.WaitBrokersHold([]*harness.Node{left}, topic, h.Ends())
	served, err := harness.ReadTo(ctx, []string{left.KafkaAddr()}, topic, h.Ends())
	if err != nil {
		t.Fatal(err)
	}
	h.Check(map[int]harness.Dump{left.ID: served}, partitions).Report(t)
}
