//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestWiped: records are acknowledged by two nodes while the third is down; one
// of the two then loses its disk. If the wiped node voted, it and the third
// would be a majority that never saw those records. So as long as the node that
// has them is away there must be no leader, and afterwards nothing is missing.
func TestWiped(t *testing.T) {
	c := harness.NewCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	const topic, partitions = "wiped", 6
	complete, behind, wiped := c.Node(1), c.Node(2), c.Node(3)
	c.CreateTopic(complete, topic, partitions)
	h := harness.NewHistory(topic)
	harness.ProduceAll(t, h, c.Bootstrap(), "by-three", partitions, 100)
	c.WaitBrokersHold(c.Nodes, topic, h.Ends())

	c.KillNode(behind.ID)
	c.WaitLed(topic, partitions)
	harness.ProduceAll(t, h, []string{complete.KafkaAddr(), wiped.KafkaAddr()}, "by-two", partitions, 100)
	c.KillNode(wiped.ID)
	c.KillNode(complete.ID)
	if err := os.RemoveAll(wiped.DataDir()); err != nil {
		t.Fatal(err)
	}

	c.RestartNode(wiped.ID)
	c.RestartNode(behind.ID)
	pair := []*harness.Node{behind, wiped}
	harness.WaitFor(t, "the two nodes to answer", harness.HealthyWithin, func(ctx context.Context) error {
		for _, n := range pair {
			if _, err := n.Status(ctx); err != nil {
				return err
			}
		}
		return nil
	})
	noLeader(t, pair, 10*time.Second)
	for _, n := range pair {
		noAck(t, n, topic)
	}
	harness.WaitFor(t, "the wiped node to be named", 20*time.Second, func(ctx context.Context) error { return names(ctx, behind, wiped) })

	c.RestartNode(complete.ID)
	intact := []*harness.Node{complete, behind}
	harness.WaitFor(t, "a leader in every group", harness.HealthyWithin, func(ctx context.Context) error {
		for _, n := range intact {
			if _, err := harness.PartitionLeaders(ctx, n, topic, partitions); err != nil {
				return err
			}
		}
		return nil
	})
	c.WaitBrokersHold(intact, topic, h.Ends())
	harness.ProduceAll(t, h, []string{complete.KafkaAddr(), behind.KafkaAddr()}, "after", partitions, 20)
	c.WaitBrokersHold(intact, topic, h.Ends())
	h.Check(c.ReadBrokers(intact, topic, partitions), partitions).Report(t)
	for _, n := range intact {
		d, err := harness.ReadTo(ctx, []string{n.KafkaAddr()}, topic, h.Ends())
		if err != nil {
			t.Fatal(err)
		}
		h.Check(map[int]harness.Dump{n.ID: d}, partitions).Report(t)
		if err := names(ctx, n, wiped); err != nil {
			t.Error(err)
		}
		if _, err := n.CLI(ctx, "status", "-o", "json"); err == nil {
			t.Errorf("lockstep status against node %d exits 0 with a wiped node in the cluster", n.ID)
		}
	}
	leaders, err := complete.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for group, id := range leaders.Leaders() {
		if id == wiped.ID {
			t.Errorf("group %d is led by the wiped node", group)
		}
	}
	withItsBroker(ctx, t, c, complete, wiped, topic, h)
}

// withItsBroker lets the wiped node in again with what its broker holds. Without its
// data_dir it cannot tell that this is the cluster's: it touches none of it until an
// operator gives it up.
func withItsBroker(ctx context.Context, t *testing.T, c *harness.Cluster, by, wiped *harness.Node, topic string, h *harness.History) {
	t.Helper()
	if _, err := by.CLI(ctx, "members", "replace", strconv.Itoa(wiped.ID)); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the rebuild to wait for an operator", time.Minute, func(ctx context.Context) error {
		if len(wiped.LogLines("that lockstep did not create, and it holds records")) == 0 {
			return errors.New("nothing is quarantined")
		}
		if out, err := wiped.CLI(ctx, "status", "-o", "json"); !strings.Contains(out, "frozen") {
			return errors.Join(err, fmt.Errorf("its status has no frozen rebuild: %s", harness.LastBytes(out, 500)))
		}
		return nil
	})
	held, err := harness.EndOffset(ctx, wiped.Broker.Addr(), topic, 0)
	if err != nil || held == 0 {
		t.Errorf("its broker holds %d records, %v", held, err)
	}
	if _, err := wiped.CLI(ctx, "rebuild", topic, "--force"); err != nil {
		t.Fatal(err)
	}
	c.WaitHealthyWithin(memberStep)
	c.WaitBrokersHold(c.Nodes, topic, h.Ends())
	c.Verify()
}

// noLeader watches the nodes for the given time and fails when one of them
// knows a leader of any group.
func noLeader(t *testing.T, nodes []*harness.Node, watch time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), watch)
	defer cancel()
	seen := 0
	_ = harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		for _, n := range nodes {
			s, err := n.Status(ctx)
			if err != nil {
				if ctx.Err() == nil {
					t.Errorf("node %d stopped answering: %v", n.ID, err)
				}
				continue
			}
			seen++
			if l := s.Leaders(); len(l) > 0 {
				t.Fatalf("node %d knows leaders %v, without a majority that has the log", n.ID, l)
			}
		}
		return fmt.Errorf("watching")
	})
	if seen == 0 {
		t.Error("no node answered while watching for leaders")
	}
}

// noAck requires that the node does not acknowledge a record. A refusal, a
// timeout and a closed connection are all right.
func noAck(t *testing.T, n *harness.Node, topic string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	base, code, err := harness.RawProduce(ctx, n.KafkaAddr(), topic, 0, harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"must not be acknowledged"}})
	if err == nil && code == 0 {
		t.Errorf("node %d acknowledged a record at offset %d without a majority", n.ID, base)
	}
}

// names returns an error unless the status of one node reports a problem with
// another.
func names(ctx context.Context, n, wiped *harness.Node) error {
	s, err := n.Status(ctx)
	if err != nil {
		return err
	}
	if s.Node(wiped.ID).Problem == "" {
		return fmt.Errorf("node %d reports no problem with node %d, whose data directory was wiped", n.ID, wiped.ID)
	}
	if s.Healthy {
		return fmt.Errorf("node %d calls a cluster with a wiped node healthy", n.ID)
	}
	return nil
}
