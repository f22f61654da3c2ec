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
)

// TestOlderDataDir: records are acknowledged by two nodes while the third is down, and
// one of the two then gets an older copy of its data_dir. It and the third would be a
// majority that never saw those records. Each node in turn is the one that is set back.
func TestOlderDataDir(t *testing.T) {
	c := newCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	const topic, partitions = "older", 6
	c.createTopic(c.node(1), topic, partitions)
	h := newHistory(topic)
	produceAll(t, h, c.bootstrap(), "before", partitions, 100)
	for _, set := range c.nodes {
		complete, behind := c.node(set.id%3+1), c.node((set.id+1)%3+1)
		old, newest := filepath.Join(set.dir, "older"), filepath.Join(set.dir, "newest")
		set.stopProxy(t)
		copyDir(t, old, set.dataDir())
		set.startProxy(t)
		c.waitHealthy()

		behind.stopProxy(t)
		c.waitLed(topic, partitions)
		produceAll(t, h, []string{complete.kafkaAddr(), set.kafkaAddr()}, fmt.Sprintf("without-%d", behind.id), partitions, 100)
		c.waitBrokersHold([]*node{complete, set}, topic, h.ends())
		set.stopProxy(t)
		complete.stopProxy(t)
		if err := os.Rename(set.dataDir(), newest); err != nil {
			t.Fatal(err)
		}
		copyDir(t, set.dataDir(), old)

		set.startProxy(t)
		behind.startProxy(t)
		waitFor(t, "the node that was set back to say so", healthyWithin, func(ctx context.Context) error {
			out, err := behind.cli(ctx, "status")
			if !strings.Contains(out, fmt.Sprintf("node %d", set.id)) || !strings.Contains(out, "older than what this node's broker holds") || !strings.Contains(out, "restore the newest data_dir") {
				return errors.Join(err, fmt.Errorf("status says: %s", lastBytes(out, 600)))
			}
			return nil
		})
		noLeader(t, []*node{set, behind}, 5*time.Second)
		noAck(t, behind, topic)

		complete.startProxy(t)
		pair := []*node{complete, behind}
		waitFor(t, "the other two to lead", healthyWithin, func(ctx context.Context) error {
			for _, n := range pair {
				if _, err := partitionLeaders(ctx, n, topic, partitions); err != nil {
					return err
				}
			}
			return nil
		})
		produceAll(t, h, []string{complete.kafkaAddr(), behind.kafkaAddr()}, fmt.Sprintf("beside-%d", set.id), partitions, 20)
		c.waitBrokersHold(pair, topic, h.ends())

		set.stopProxy(t)
		if err := errors.Join(os.RemoveAll(set.dataDir()), os.Rename(newest, set.dataDir()), os.RemoveAll(old)); err != nil {
			t.Fatal(err)
		}
		set.startProxy(t)
		c.waitHealthy()
	}
	c.waitBrokersHold(c.nodes, topic, h.ends())
	h.check(c.readBrokers(c.nodes, topic, partitions), partitions).report(t)
	d, err := readTo(ctx, c.bootstrap(), topic, h.ends())
	if err != nil {
		t.Fatal(err)
	}
	h.check(map[int]dump{0: d}, partitions).report(t)
	c.verify()
}

// TestDataDirFromBeforeATopic: the older copy knows all records of the topics that it knows. A
// copy of the newest data_dir is taken.
func TestDataDirFromBeforeATopic(t *testing.T) {
	c := newClusterWith(t, clusterOpts{embedded: true})
	n := c.node(1)
	old, newest := filepath.Join(n.dir, "older"), filepath.Join(n.dir, "newest")
	startFrom := func(dir string) {
		if err := os.RemoveAll(n.dataDir()); err != nil {
			t.Fatal(err)
		}
		copyDir(t, n.dataDir(), dir)
		n.startProxy(t)
	}
	n.stopProxy(t)
	copyDir(t, old, n.dataDir())
	n.startProxy(t)
	c.waitHealthy()
	h := newHistory("newer")
	c.createTopic(n, h.topic, 1)
	produceAll(t, h, c.bootstrap(), "p", 1, 10)
	c.waitBrokersHold(c.nodes, h.topic, h.ends())
	n.stopProxy(t)
	copyDir(t, newest, n.dataDir())

	startFrom(old)
	waitFor(t, "the node that was set back to say so", time.Minute, func(ctx context.Context) error {
		if out, err := c.node(2).cli(ctx, "status"); !strings.Contains(out, "lockstep wrote newer-0") {
			return errors.Join(err, fmt.Errorf("status says: %s", lastBytes(out, 600)))
		}
		return nil
	})
	n.stopProxy(t)
	startFrom(newest)
	c.waitHealthy()
}

// copyDir makes a copy of a directory.
func copyDir(t *testing.T, to, from string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}
