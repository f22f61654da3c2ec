//go:build e2e

package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestAfterTheOnlyCopyIsLost: beside a witness, node 2 is excused and node 1 is lost for good. Node 1 is
// not replaced until the operator has deleted the topic that node 2 lacks. Other topics are kept.
func TestAfterTheOnlyCopyIsLost(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Witness: true, Embedded: true, Groups: 3, Settings: func(n *harness.Node) []string {
		return n.Flushing("raft.snapshot_bytes=256KiB", "raft.log_retain_bytes=1", "raft.log_limit_bytes=6MiB", "raft.max_append_entries=1")
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	const partitions = 3
	one, two, kept := c.Node(1), c.Node(2), harness.NewHistory("kept")
	c.CreateTopic(one, kept.Topic, partitions)
	c.CreateTopic(one, "lost", partitions)
	harness.ProduceAll(t, kept, c.Bootstrap(), "before", partitions, 20)
	c.WaitBrokersHold(c.Serving(), kept.Topic, kept.Ends())
	c.TakeAway(two)
	harness.WaitFor(t, "the excuse", time.Minute, func(ctx context.Context) error {
		_, err := one.CLI(ctx, "members", "excuse", "2")
		return err
	})
	fillTopic(t, []string{one.KafkaAddr()}, "lost", partitions, 48<<20)
	c.Lose(one)
	c.RestartNode(two.ID)

	harness.ProduceAll(t, kept, []string{two.KafkaAddr()}, "meanwhile", partitions, 20)
	harness.WaitFor(t, "the refusal to replace node 1", time.Minute, func(ctx context.Context) error {
		out, err := two.CLI(ctx, "members", "replace", "1")
		if err == nil {
			t.Fatalf("node 1 is replaced while node 2 lacks records: %s", out)
		}
		if strings.Contains(out+err.Error(), "node 2 has no healthy replica") {
			return nil
		}
		return err
	})
	if err := harness.DeleteTopic(ctx, two.KafkaAddr(), "lost"); err != nil {
		t.Fatal(err)
	}
	if err := c.Replace(ctx, one); err != nil {
		t.Fatal(err)
	}
	c.WaitHealthy()
	c.WaitBrokersHold(c.Serving(), kept.Topic, kept.Ends())
	kept.Check(c.ReadBrokers(c.Serving(), kept.Topic, partitions), partitions).Report(t)
}
