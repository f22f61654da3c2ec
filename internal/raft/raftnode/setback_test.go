package raftnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// keepingBroker is a broker that has what its node applied.
type keepingBroker struct {
	up watch.Value[bool]

	mu  sync.Mutex // guards what follows
	end int64      // log end offset of the load's partition
}

// follow adds what a node has applied.
func (w *keepingBroker) follow(n *Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n.Group(1).Read(func(s *fsm.Group) {
		if p := s.Partitions[loadTP]; p != nil {
			w.end = max(w.end, p.NextOffset)
		}
	})
}

func (w *keepingBroker) WaitUp(ctx context.Context) error {
	for {
		up, changed := w.up.Changed()
		if up {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (w *keepingBroker) Objection(context.Context, bool) (string, error) { return "", nil }

func (w *keepingBroker) Ahead(_ context.Context, groups []*fsm.Group, _ bool) (string, error) {
	if !w.up.Get() {
		return "", errors.New("the broker is down")
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	end := int64(0)
	if p := groups[1].Partitions[loadTP]; p != nil {
		end = p.NextOffset
	}
	if w.end > end {
		return fmt.Sprintf("it has %d records, and the raft log %d", w.end, end), nil
	}
	return "", nil
}

// newClusterWithBrokers returns a cluster with a broker beside each node.
func newClusterWithBrokers(t *testing.T) (*testCluster, map[int32]*keepingBroker) {
	brokers := make(map[int32]*keepingBroker)
	for id := int32(1); id <= 3; id++ {
		brokers[id] = new(keepingBroker)
		brokers[id].up.Set(true)
	}
	return newTestCluster(t, 3, func(cfg *Config) { cfg.Broker = brokers[cfg.NodeID] }), brokers
}

// copyData replaces a directory with a copy of another.
func copyData(t *testing.T, to, from string) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
		t.Fatal(err)
	}
}

// A node whose data_dir was replaced by an older copy does not vote. The only other node with
// the newest records is down.
func TestOldDataDirDoesNotVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brokers := newClusterWithBrokers(t)
		c.start(1, 2, 3)
		c.waitReady()
		c.openLoad()
		c.load(64<<10, 8<<10)
		c.stop(1)
		old := t.TempDir()
		copyData(t, old, c.dataDir(1))
		c.start(1)
		c.waitReady()
		c.stop(3)
		c.load(64<<10, 8<<10)
		end := c.loadEnds()[1]
		c.waitState(c.nodes[1].Group(1), "node 1 has everything", func(s *fsm.Group) bool {
			p := s.Partitions[loadTP] // nil until the node has read its log again
			return p != nil && p.NextOffset == end
		})
		brokers[1].follow(c.nodes[1])
		c.stop(1, 2)
		copyData(t, c.dataDir(1), old)

		c.start(1, 3)
		c.waitProblem(c.nodes[1], "older than what this node's broker holds")
		if why := c.nodes[1].Problem().Text; !strings.Contains(why, "members replace") {
			t.Errorf("no next step: %s", why)
		}
		if c.nodes[1].Group(1).Raft() != nil || c.nodes[1].Catalog().Raft() != nil {
			t.Fatal("the node that was set back takes part")
		}
		// The third node comes back, and nothing is lost.
		c.start(2)
		c.load(8<<10, 8<<10)
		if got := c.leader(1).Group(1); got.n.cfg.NodeID == 1 {
			t.Error("the node that was set back leads")
		}
		c.waitState(c.nodes[3].Group(1), "node 3 has everything", func(s *fsm.Group) bool {
			p := s.Partitions[loadTP] // nil until the node has read its log again
			return p != nil && p.NextOffset >= end+1
		})
	})
}

// A node with a copied data_dir waits for its broker. Any other node starts without it.
func TestCopiedDataDirWaitsForItsBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brokers := newClusterWithBrokers(t)
		c.start(1, 2, 3)
		c.waitReady()
		c.openLoad()
		c.stop(1)
		brokers[1].up.Set(false)
		c.start(1)
		if c.nodes[1].Group(1).Raft() == nil {
			t.Fatalf("a node whose data_dir did not move waits for its broker: %s", c.nodes[1].Problem().Text)
		}
		for range 2 { // a node that did not start still knows that its data_dir was copied
			c.stop(1)
			kept := t.TempDir()
			copyData(t, kept, c.dataDir(1))
			copyData(t, c.dataDir(1), kept)
			c.start(1)
			c.waitProblem(c.nodes[1], "waiting for the broker")
			if c.nodes[1].Group(1).Raft() != nil {
				t.Fatal("a copied data_dir takes part before the broker has answered")
			}
		}
		brokers[1].up.Set(true)
		c.waitState(c.nodes[1].Catalog(), "node 1 takes part", func(s *fsm.Group) bool { return len(s.Catalog.Nodes) == 3 })
		if why := c.nodes[1].Problem().Text; why != "" {
			t.Errorf("a problem is left: %s", why)
		}
		c.stop(1)
		brokers[1].up.Set(false)
		c.start(1) // the copy is the known place now
		if c.nodes[1].Group(1).Raft() == nil {
			t.Error("the place was not noted")
		}
	})
}

// slowBroker is a broker with so many topics that it cannot respond within brokerTimeout.
type slowBroker struct{}

func (slowBroker) WaitUp(context.Context) error { return nil }

func (slowBroker) Objection(context.Context, bool) (string, error) { return "", nil }

func (slowBroker) Ahead(ctx context.Context, _ []*fsm.Group, _ bool) (string, error) {
	watch.Pause(ctx, brokerTimeout+time.Second)
	return "", ctx.Err()
}

// A node with a copied data_dir starts even if its broker needs long for the response.
func TestCopiedDataDirBesideASlowBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broker LocalBroker
		c := newTestCluster(t, 1, func(cfg *Config) { cfg.Broker = broker })
		c.start(1)
		c.waitReady()
		c.stop(1)
		kept := t.TempDir()
		copyData(t, kept, c.dataDir(1))
		copyData(t, c.dataDir(1), kept)
		broker = slowBroker{}
		c.start(1)
		c.waitState(c.nodes[1].Catalog(), "node 1 takes part", func(s *fsm.Group) bool { return len(s.Catalog.Nodes) == 1 })
	})
}
