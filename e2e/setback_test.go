//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestOlderDataDir: records are acknowledged by two nodes while the third is down, and
// one of the two then gets an older copy of its data_dir. It and the third would be a
// majority that never saw those records. Each node in turn is the one that is set back.
func TestOlderDataDir(t *testing.T) {
	c := harness.NewCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	const topic, partitions = "older", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	h := harness.NewHistory(topic)
	harness.ProduceAll(t, h, c.Bootstrap(), "before", partitions, 100)
	for _, set := range c.Nodes {
		complete, behind := c.Node(set.ID%3+1), c.Node((set.ID+1)%3+1)
		old, newest := filepath.Join(set.Dir, "older"), filepath.Join(set.Dir, "newest")
		set.StopProxy(t)
		copyDir(t, old, set.DataDir())
		set.StartProxy(t)
		c.WaitHealthy()

		behind.StopProxy(t)
		c.WaitLed(topic, partitions)
		harness.ProduceAll(t, h, []string{complete.KafkaAddr(), set.KafkaAddr()}, fmt.Sprintf("without-%d", behind.ID), partitions, 100)
		c.WaitBrokersHold([]*harness.Node{complete, set}, topic, h.Ends())
		set.StopProxy(t)
		complete.StopProxy(t)
		if err := os.Rename(set.DataDir(), newest); err != nil {
			t.Fatal(err)
		}
		copyDir(t, set.DataDir(), old)

		set.StartProxy(t)
		behind.StartProxy(t)
		harness.WaitFor(t, "the node that was set back to say so", harness.HealthyWithin, func(ctx context.Context) error {
			out, err := behind.CLI(ctx, "status")
			if !strings.Contains(out, fmt.Sprintf("node %d", set.ID)) || !strings.Contains(out, "older than what this node's broker holds") || !strings.Contains(out, "restore the newest data_dir") {
				return errors.Join(err, fmt.Errorf("status says: %s", harness.LastBytes(out, 600)))
			}
			return nil
		})
		noLeader(t, []*harness.Node{set, behind}, 5*time.Second)
		noAck(t, behind, topic)

		complete.StartProxy(t)
		pair := []*harness.Node{complete, behind}
		harness.WaitFor(t, "the other two to lead", harness.HealthyWithin, func(ctx context.Context) error {
			for _, n := range pair {
				if _, err := harness.PartitionLeaders(ctx, n, topic, partitions); err != nil {
					return err
				}
			}
			return nil
		})
		harness.ProduceAll(t, h, []string{complete.KafkaAddr(), behind.KafkaAddr()}, fmt.Sprintf("beside-%d", set.ID), partitions, 20)
		c.WaitBrokersHold(pair, topic, h.Ends())

		set.StopProxy(t)
		if err := errors.Join(os.RemoveAll(set.DataDir()), os.Rename(newest, set.DataDir()), os.RemoveAll(old)); err != nil {
			t.Fatal(err)
		}
		set.StartProxy(t)
		c.WaitHealthy()
	}
	c.WaitBrokersHold(c.Nodes, topic, h.Ends())
	h.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	d, err := harness.ReadTo(ctx, c.Bootstrap(), topic, h.Ends())
	if err != nil {
		t.Fatal(err)
	}
	h.Check(map[int]harness.Dump{0: d}, partitions).Report(t)
	c.Verify()
}

// TestDataDirFromBeforeATopic: the older copy knows all records of the topics that it knows. A
// copy of the newest data_dir is taken.
func TestDataDirFromBeforeATopic(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true})
	n := c.Node(1)
	old, newest := filepath.Join(n.Dir, "older"), filepath.Join(n.Dir, "newest")
	startFrom := func(dir string) {
		if err := os.RemoveAll(n.DataDir()); err != nil {
			t.Fatal(err)
		}
		copyDir(t, n.DataDir(), dir)
		n.StartProxy(t)
	}
	n.StopProxy(t)
	copyDir(t, old, n.DataDir())
	n.StartProxy(t)
	c.WaitHealthy()
	h := harness.NewHistory("newer")
	c.CreateTopic(n, h.Topic, 1)
	harness.ProduceAll(t, h, c.Bootstrap(), "p", 1, 10)
	c.WaitBrokersHold(c.Nodes, h.Topic, h.Ends())
	n.StopProxy(t)
	copyDir(t, newest, n.DataDir())

	startFrom(old)
	harness.WaitFor(t, "the node that was set back to say so", time.Minute, func(ctx context.Context) error {
		if out, err := c.Node(2).CLI(ctx, "status"); !strings.Contains(out, "lockstep wrote newer-0") {
			return errors.Join(err, fmt.Errorf("status says: %s", harness.LastBytes(out, 600)))
		}
		return nil
	})
	n.StopProxy(t)
	startFrom(newest)
	c.WaitHealthy()
}

// copyDir makes a copy of a directory.
func copyDir(t *testing.T, to, from string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}
