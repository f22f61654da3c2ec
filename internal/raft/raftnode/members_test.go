package raftnode

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/transport"
)

// submit commits a command.
func (c *testCluster) submit(via *Node, kind fsm.Kind, body any) {
	c.t.Helper()
	r, err := via.Submit(c.ctx(), fsm.CatalogGroup, fsm.Control(kind, body))
	if err != nil || r.Verdict != fsm.Done {
		c.t.Fatalf("%T: %+v, %v", body, r, err)
	}
}

// addLearner enters a started node as a learner and returns its entry in the catalog.
func (c *testCluster) addLearner(via *Node, id int32) *fsm.CatalogNode {
	c.t.Helper()
	c.waitState(via.Catalog(), "the node is joining", func(s *fsm.Group) bool {
		n := s.Catalog.Nodes[id]
		return n != nil && n.State == fsm.NodeJoining
	})
	n := via.catalogNode(id)
	for g := range uint32(2) {
		if err := c.leader(g).Group(g).AddNonvoter(n.RaftServer(), c.peers[id]); err != nil {
			c.t.Fatal(err)
		}
	}
	c.waitState(c.nodes[id].Catalog(), "the node reads of itself", func(s *fsm.Group) bool { return s.Catalog.Nodes[id] != nil })
	return n
}

// promote makes a learner a voter, and waits until all running nodes know.
func (c *testCluster) promote(via *Node, n *fsm.CatalogNode) {
	c.t.Helper()
	for g := range uint32(2) {
		if err := c.leader(g).Group(g).Promote(n.RaftServer(), c.peers[n.ID]); err != nil {
			c.t.Fatal(err)
		}

		for id, other := range c.nodes {
			c.eventually("the promotion is known", func() (bool, string) {
				s, _ := serverOf(other.Group(g).Servers(), n.ID)
				return s.ID == n.RaftServer() && s.Voter, fmt.Sprintf("node %d has %+v", id, s)
			})
		}
	}
	c.submit(via, fsm.KindNodeJoined, fsm.NodeJoined{ID: n.ID, StateIndex: n.StateIndex})
}

// startJoining starts a node that enters a running cluster.
func (c *testCluster) startJoining(id int32) {
	c.t.Helper()
	cfg := c.config(id)
	cfg.Join, cfg.Peers = true, maps.Clone(c.peers)
	if _, err := c.openAs(id, cfg); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) leadsWithin(n *Node, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	for {
		l, changed := n.Group(1).Leading.Changed()
		if l != nil {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// grownCluster returns a cluster that node 1 founded alone and that has three voters. Node 1 knows the
// others only from the catalog.
func grownCluster(t *testing.T) *testCluster {
	t.Helper()
	c := newTestCluster(t, 3, func(cfg *Config) {
		cfg.Self.Raft = cfg.Peers[cfg.NodeID]
		if cfg.NodeID == 1 {
			cfg.Peers = map[int32]string{1: cfg.Peers[1]}
		}
	})
	c.start(1)
	c.leader(0)
	for id := int32(2); id <= 3; id++ {
		c.submit(c.nodes[1], fsm.KindAddNode, fsm.AddNode{ID: id, Raft: c.peers[id]})
		c.startJoining(id)
		c.promote(c.nodes[1], c.addLearner(c.nodes[1], id))
	}
	return c
}

// A node replaced the founder of a cluster of one. While it catches up, it reads an old
// configuration in which the founder is the only voter. It must not elect itself while the
// others are away. The founder with the same log does.
func TestReplacementIsNotTheFounder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := grownCluster(t)
		for g := range uint32(2) {
			if lead := c.leader(g); lead == c.nodes[1] {
				if err := lead.Group(g).Transfer(c.ctx(), 2, "test"); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.stop(1)
		c.submit(c.nodes[2], fsm.KindRemoveNode, fsm.RemoveNode{ID: 1, Replace: true})
		for g := range uint32(2) {
			if err := c.leader(g).Group(g).Remove("1"); err != nil {
				t.Fatal(err)
			}
		}
		c.submit(c.nodes[2], fsm.KindNodeLeft, fsm.NodeLeft{ID: 1, StateIndex: c.nodes[2].catalogNode(1).StateIndex})

		// With its old disk the founder is told that it was removed.
		c.start(1)
		c.waitProblem(c.nodes[1], "move it aside")
		removed := transport.Hello{NodeID: 1, Incarnation: c.nodes[1].Incarnation(), Recovery: 1}
		c.stop(1)
		// After lockstep recover on that disk it is a cluster of its own, and stops no other node.
		if err := c.nodes[2].Admit(removed, true); err == nil || !strings.Contains(err.Error(), "move it aside") {
			t.Errorf("a node that was removed and then recovered hears %v", err)
		}
		if err := c.nodes[2].Err(); err != nil {
			t.Fatalf("a node that was removed stops one of the cluster: %v", err)
		}
		founder := c.dataDir(1) + "-founder"
		if err := os.Rename(c.dataDir(1), founder); err != nil {
			t.Fatal(err)
		}
		c.startJoining(1)
		c.addLearner(c.nodes[2], 1)
		if got := string(c.nodes[1].serverID()); !strings.HasPrefix(got, "1.") {
			t.Fatalf("the new node is called %s", got)
		}
		c.stop(2, 3)
		if c.leadsWithin(c.nodes[1], 3*time.Second) {
			t.Error("a node without a vote elected itself, from a configuration that speaks of its predecessor")
		}
		c.stop(1)

		// The control: in the same time the only voter does lead.
		alone := newTestCluster(t, 1, nil)
		alone.start(1)
		if !alone.leadsWithin(alone.nodes[1], 3*time.Second) {
			t.Error("a node that is alone does not lead within the time of this test")
		}
	})
}

// Nodes that know each other only from the catalog find each other after all restarted. They
// cannot read the catalog before.
func TestMembersMeetAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := grownCluster(t)
		c.eventually("node 1 has written down where the others are", func() (bool, string) {
			id, err := loadIdentity(c.dataDir(1), "test", 1, 2)
			return err == nil && len(id.Peers) == 3, ""
		})
		c.stop(1, 2, 3)
		c.start(1, 2) // raft.peers of node 1 lists only itself, so it finds no peer
		c.leader(0)
		c.leader(1)
		if got := c.nodes[1].Group(0).Voters(); len(got) != 3 {
			t.Errorf("the voters are %v", got)
		}
	})
}

// A node that is killed before it finds a leader still knows the others' addresses.
func TestMembersAreKnownAfterEarlyKill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := grownCluster(t)
		wrote := func() (bool, string) {
			id, err := loadIdentity(c.dataDir(1), "test", 1, 2)
			return err == nil && len(id.Peers) == 3, ""
		}
		c.eventually("node 1 has written down where the others are", wrote)
		c.stop(1, 2, 3)
		c.start(1)
		if c.leadsWithin(c.nodes[1], time.Second) {
			t.Fatal("a node leads without a majority")
		}
		c.stop(1)
		if ok, _ := wrote(); !ok {
			t.Error("node 1 has forgotten where the others are")
		}
		c.start(1, 2)
		c.leader(0)
		c.leader(1)
	})
}

// A node logs once which members its raft.peers lacks, unless it could not found a cluster
// anyway.
func TestUnlistedMembersAreLogged(t *testing.T) {
	t.Parallel()
	nodes := map[int32]*fsm.CatalogNode{1: {ID: 1}, 2: {ID: 2}, 3: {ID: 3}, 4: {ID: 4, State: fsm.NodeGone}, 5: {ID: 5, State: fsm.NodeJoining}}
	said := func(join bool, peers ...int32) string {
		var out strings.Builder
		cfg := Config{NodeID: 1, Groups: 1, Join: join, Peers: map[int32]string{}, Logger: hclog.New(&hclog.LoggerOptions{Output: &out})}
		for _, id := range peers {
			cfg.Peers[id] = "a:1"
		}
		n := New(cfg)
		n.warnOfUnlistedMembers(nodes)
		n.warnOfUnlistedMembers(nodes)
		return out.String()
	}
	if got := said(false, 1); strings.Count(got, "does not list all members") != 1 || !strings.Contains(got, "[2 3]") {
		t.Errorf("it logged %q", got)
	}
	for _, quiet := range []string{said(false, 1, 2, 3), said(true, 1)} {
		if quiet != "" {
			t.Errorf("it logged %q", quiet)
		}
	}
}

// A node that no operator added is refused and told what to do. With raft.join it founds no
// cluster.
func TestUnexpectedNodeIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2, func(cfg *Config) {
			if cfg.NodeID == 1 {
				cfg.Peers = map[int32]string{1: cfg.Peers[1]}
			}
		})
		c.startJoining(2)
		c.waitProblem(c.nodes[2], "raft.join")
		c.start(1)
		c.leader(0)
		c.submit(c.nodes[1], fsm.KindAddNode, fsm.AddNode{ID: 2, Raft: c.peers[2]})
		c.eventually("node 2 is a member", func() (bool, string) { return c.nodes[2].Member(), c.nodes[2].Problem().Text })
		if n := c.nodes[1].catalogNode(2); n.State != fsm.NodeJoining || n.Incarnation != c.nodes[2].Incarnation() {
			t.Errorf("the catalog has %+v", n)
		}
	})
}

// A node that must wait until another one has entered or left is told so, and is not listed as
// a rejected peer.
func TestWaitingNodeIsNoStranger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		one := c.nodes[1]
		c.submit(one, fsm.KindAddNode, fsm.AddNode{ID: 4, Raft: "127.0.0.1:7"})
		c.submit(one, fsm.KindRemoveNode, fsm.RemoveNode{ID: 3})
		for id := int32(1); id <= 2; id++ {
			c.waitState(c.nodes[id].Catalog(), "node 3 leaves", func(s *fsm.Group) bool { return s.Catalog.Nodes[3].State == fsm.NodeLeaving })
		}
		ask := func(req joinRequest) (a joinResponse) {
			raw, err := json.Marshal(req)
			if err == nil {
				raw, err = one.handleRawJoin(c.ctx(), transport.Hello{NodeID: 4, Incarnation: "later"}, raw)
			}
			if err == nil {
				err = json.Unmarshal(raw, &a)
			}
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		req := joinRequest{Enter: true, Served: true, Node: fsm.CatalogNode{ID: 4, Incarnation: "later"}}
		if a := ask(req); !strings.Contains(a.Problem, "move it aside") || !strings.Contains(one.RejectedPeers()[4].Text, "move it aside") {
			t.Errorf("the node gets the answer %q, and the strangers are %v", a.Problem, one.RejectedPeers())
		}
		req.Served = false
		if a := ask(req); a.Admitted || !strings.Contains(a.Problem, "node 3 is leaving: this one is let in after that") || len(one.RejectedPeers()) > 0 {
			t.Errorf("the waiting node gets the answer %q, and the strangers are %v", a.Problem, one.RejectedPeers())
		}
	})
}
