package raftnode

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/testdir"
)

const testWait = 30 * time.Second

// testCluster is a cluster of several nodes in one process, with real stores and a network in memory.
// A test runs it inside synctest.Test, unless it needs real time.
type testCluster struct {
	t     *testing.T
	dir   string
	net   *simnet.Network // nil: TCP
	peers map[int32]string
	edit  func(*Config)
	nodes map[int32]*Node
}

func newTestCluster(t *testing.T, size int, edit func(*Config)) *testCluster {
	t.Helper()
	c := &testCluster{t: t, dir: testdir.InMemory(t), net: simnet.New(rand.Uint64()), peers: make(map[int32]string), edit: edit, nodes: make(map[int32]*Node)}
	for id := int32(1); int(id) <= size; id++ {
		c.peers[id] = simnet.Address(id)
	}
	t.Cleanup(func() {
		for id := range c.nodes {
			c.stop(id)
		}
	})
	return c
}

func (c *testCluster) dataDir(id int32) string {
	return filepath.Join(c.dir, fmt.Sprintf("node-%d", id))
}

func (c *testCluster) config(id int32) Config {
	cfg := Config{ClusterID: "test", NodeID: id, DataDir: c.dataDir(id), Version: "test",
		Listen: c.peers[id], Peers: maps.Clone(c.peers), Groups: 2, LogStore: StoreWAL,
		Appends: AppendLimits{Entries: 16, FillBytes: 1 << 20}, EntryBytes: 256 << 10, MaxInFlightEntries: 8, SegmentBytes: 1 << 20,
		Timing: Timing{HeartbeatTimeout: 500 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond,
			LeaseTimeout: 500 * time.Millisecond, CommitTimeout: 20 * time.Millisecond,
			StoreTimeout: 20 * time.Second, JoinGrace: 300 * time.Millisecond},
		Self:   fsm.CatalogNode{Listeners: map[string]string{"PLAINTEXT": "localhost:9092"}},
		Logger: hclog.NewNullLogger()}
	if os.Getenv("LOCKSTEP_TEST_LOG") != "" {
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Name: fmt.Sprintf("n%d", id), Level: hclog.Debug})
	}
	if c.edit != nil {
		c.edit(&cfg)
	}
	return cfg
}

// newNode returns a node on the cluster's network.
func (c *testCluster) newNode(cfg Config) *Node {
	n := New(cfg)
	if c.net != nil {
		n.UseNetwork(c.net.Host(cfg.NodeID))
	}
	return n
}

// open starts a node and returns its error.
func (c *testCluster) open(id int32) (*Node, error) { return c.openAs(id, c.config(id)) }

func (c *testCluster) openAs(id int32, cfg Config) (*Node, error) {
	n := c.newNode(cfg)
	if err := n.Init(); err != nil {
		return nil, err
	}
	if err := n.Open(); err != nil {
		if cerr := n.Close(); cerr != nil {
			c.t.Errorf("close after a failed open: %v", cerr)
		}
		return nil, err
	}
	c.nodes[id] = n
	return n, nil
}

func (c *testCluster) start(ids ...int32) {
	c.t.Helper()
	for _, id := range ids {
		if _, err := c.open(id); err != nil {
			c.t.Fatalf("start node %d: %v", id, err)
		}
	}
}

// startHooked starts a node with hooks below Raft.
func (c *testCluster) startHooked(id int32, hooks testHooks) {
	c.t.Helper()
	n := c.newNode(c.config(id))
	n.hooks = hooks
	if err := errors.Join(n.Init(), n.Open()); err != nil {
		c.t.Fatalf("start node %d: %v", id, err)
	}
	c.nodes[id] = n
}

func (c *testCluster) stop(ids ...int32) {
	c.t.Helper()
	for _, id := range ids {
		n := c.nodes[id]
		delete(c.nodes, id)
		if err := n.Close(); err != nil {
			c.t.Errorf("close node %d: %v", id, err)
		}
	}
}

func (c *testCluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testWait)
	c.t.Cleanup(cancel)
	return ctx
}

// leader waits until a running node leads a group.
func (c *testCluster) leader(group uint32) *Node {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.ctx())
	defer cancel()
	found := make(chan *Node, len(c.nodes))
	for _, n := range c.nodes {
		go func() {
			g := n.Group(group)
			for {
				l, changed := g.Leading.Changed()
				if l != nil {
					found <- n
					return
				}
				select {
				case <-changed:
				case <-ctx.Done():
					return
				}
			}
		}()
	}
	select {
	case n := <-found:
		return n
	case <-ctx.Done():
		c.t.Fatalf("Raft group %d has no leader", group)
		return nil
	}
}

// waitReady waits until every group has a leader and the catalog has every running node.
func (c *testCluster) waitReady() {
	c.t.Helper()
	for g := range uint32(2) {
		c.leader(g)
	}
	for id, n := range c.nodes {
		for _, m := range c.nodes {
			c.waitState(m.Catalog(), fmt.Sprintf("node %d knows node %d", m.cfg.NodeID, id), func(s *fsm.Group) bool {
				r := s.Catalog.Nodes[id]
				return r != nil && r.Incarnation == n.Incarnation()
			})
		}
	}
}

// waitState waits until ok is true for a group's state machine.
func (c *testCluster) waitState(g *Group, what string, ok func(*fsm.Group) bool) {
	c.t.Helper()
	ctx := c.ctx()
	for {
		at, changed := g.machine.applied.Changed()
		var is bool
		g.Read(func(s *fsm.Group) { is = ok(s) })
		if is {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			c.t.Fatalf("not in time (applied %d): %s", at, what)
		}
	}
}

// createTopic creates a topic through a node and returns its id.
func (c *testCluster) createTopic(n *Node, name string) uint64 {
	c.t.Helper()
	r, err := n.Submit(c.ctx(), fsm.CatalogGroup, fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: name, Partitions: 1, Groups: 1}))
	if err != nil || r.Verdict != fsm.Done {
		c.t.Fatalf("create topic %s at node %d: %+v, %v", name, n.cfg.NodeID, r, err)
	}
	return r.Topic
}

func hasTopic(id uint64, name string) func(*fsm.Group) bool {
	return func(s *fsm.Group) bool { t := s.Catalog.TopicByName(name); return t != nil && t.ID == id }
}

// waitProblem waits until the node reports a problem.
func (c *testCluster) waitProblem(n *Node, part string) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("node %d: problem %q", n.cfg.NodeID, part), func() (bool, string) {
		return strings.Contains(n.Problem().Text, part), n.Problem().Text
	})
}

// eventually polls ok. It is for conditions without a channel to wait on.
func (c *testCluster) eventually(what string, ok func() (bool, string)) {
	c.t.Helper()
	ctx := c.ctx()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		is, got := ok()
		if is {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			c.t.Fatalf("not in time: %s; it is %q", what, got)
		}
	}
}
