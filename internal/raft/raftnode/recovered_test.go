package raftnode

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/simnet"
)

// backUp copies a node's data_dir, and returns the configuration of the copy on another port.
func (c *testCluster) backUp(id int32) Config {
	c.t.Helper()
	cfg := c.config(id)
	cfg.DataDir, cfg.Listen = c.t.TempDir(), "backup:7400"
	c.stop(id)
	if err := os.CopyFS(cfg.DataDir, os.DirFS(c.dataDir(id))); err != nil {
		c.t.Fatal(err)
	}
	c.start(id)
	return cfg
}

// recoverUnheard recovers a node that reaches no peer.
func (c *testCluster) recoverUnheard(cfg Config) {
	c.t.Helper()
	n := New(cfg)
	n.UseNetwork(simnet.New(1).Host(cfg.NodeID))
	if _, err := n.Recover(withoutGaps); err != nil {
		c.t.Fatal(err)
	}
}

// refusesRecovered waits until the nodes show a recovered node 1, and requires that they go on.
func (c *testCluster) refusesRecovered(ids ...int32) {
	c.t.Helper()
	for _, id := range ids {
		c.eventually("the recovered node is shown", func() (bool, string) {
			_, warnings := finding.Messages(c.nodes[id].Findings())
			return len(warnings) == 1 && strings.Contains(warnings[0], "refused a recovered node 1"), fmt.Sprint(warnings)
		})
	}
	c.load(64<<10, 8<<10)
	for id, n := range c.nodes {
		if err := n.Err(); err != nil || n.Problem().Text != "" {
			c.t.Fatalf("node %d: error %v, problem %q", id, err, n.Problem().Text)
		}
	}
}

func TestRecoverRefusesBesideAMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		backup := c.backUp(1)
		refused := func(want string) {
			t.Helper()
			if _, err := c.newNode(backup).Recover(withoutGaps); err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("want a refusal with %q, got %v", want, err)
			}
			if id, err := loadIdentity(backup.DataDir, "test", 1, 2); err != nil || id.Recovery != 0 {
				t.Fatalf("the identity is %+v, %v", id, err)
			}
		}
		refused("nodes [1 2 3] of this cluster respond")
		c.stop(3)
		refused("nodes [1 2] of this cluster respond") // the original counts
		c.stop(1)
		if _, err := c.newNode(c.config(3)).Recover(withoutGaps); err != nil {
			t.Fatalf("one node of three responds: %v", err)
		}
		c.start(3)
		refused("node 3 at " + c.peers[3] + " belongs to a cluster that was recovered")
	})
}

// The copy runs at another address. It stops no node, not even one without a majority.
func TestRecoveredCopyIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.openLoad()
		backup := c.backUp(1)
		c.recoverUnheard(backup)
		c.stop(1, 2, 3)
		c.start(2)
		drill := &testCluster{t: t, net: c.net, nodes: map[int32]*Node{}}
		if _, err := drill.openAs(1, backup); err != nil {
			t.Fatal(err)
		}
		defer drill.stop(1)
		c.eventually("the copy knocks", func() (bool, string) { _, w := finding.Messages(c.nodes[2].Findings()); return len(w) > 0, "" })
		c.start(1, 3)
		c.refusesRecovered(2)
		if rejectedPeers := c.nodes[2].RejectedPeers(); len(rejectedPeers) > 0 {
			t.Errorf("the real node 1 is blamed: %v", rejectedPeers)
		}
	})
}

// Node 1 was recovered while it was cut off. The two others go on, also when they restart in turn.
func TestMajorityOutvotesARecoveredMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.openLoad()
		c.stop(1)
		c.recoverUnheard(c.config(1))
		c.leader(0)
		alone := &testCluster{t: t, net: c.net, dir: c.dir, peers: maps.Clone(c.peers), nodes: map[int32]*Node{}}
		alone.start(1)
		defer alone.stop(1)
		c.refusesRecovered(2, 3)
		for _, id := range []int32{2, 3} {
			c.stop(id)
			c.start(id)
			c.refusesRecovered(2, 3)
		}
	})
}

// Both lost nodes come back after a real recovery. They must not become a second cluster.
func TestOldMajorityGivesWayAtItsStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(1, 2, 3)
		if _, err := c.newNode(c.config(1)).Recover(withoutGaps); err != nil {
			t.Fatal(err)
		}
		c.start(1)
		// They could elect a leader long before node 1 responds.
		c.net.SetLength(1, 2, 400*time.Millisecond)
		c.net.SetLength(1, 3, 400*time.Millisecond)
		c.start(2, 3)
		for _, id := range []int32{2, 3} {
			select {
			case <-c.nodes[id].Failed():
			case <-c.ctx().Done():
				t.Fatalf("node %d goes on", id)
			}
			if n := c.nodes[id]; !strings.Contains(n.Err().Error(), "recovered without this node") {
				t.Errorf("node %d: %v", id, n.Err())
			}
		}
	})
}

// The recovered node has restarted, and its raft.peers does not list the old node, which was added later.
func TestUnlistedOldNodeHearsOfTheRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(1, 2, 3)
		c.recoverUnheard(c.config(1))
		c.start(1)
		c.waitIdentity(1, "node 1 has forgotten the others", func(id *identity) bool { return len(id.Known) == 0 })
		c.stop(1)

		c.edit = func(cfg *Config) { cfg.Peers = map[int32]string{1: cfg.Peers[1]} }
		c.start(1)
		c.edit = nil
		c.start(2)
		if err := c.nodes[2].Err(); err == nil || !strings.Contains(err.Error(), "recovered without this node") {
			t.Errorf("node 2 goes on: %v", err)
		}
	})
}

// The old nodes start while they cannot reach the recovered one, so they serve again. Neither side may then look healthy.
func TestBothSidesReportTwoClusters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(1)
		c.recoverUnheard(c.config(1))
		c.leader(0)
		alone := &testCluster{t: t, net: c.net, dir: c.dir, peers: maps.Clone(c.peers), nodes: map[int32]*Node{}}
		alone.start(1)
		defer alone.stop(1)

		reports := func(n *Node) bool {
			return slices.ContainsFunc(n.Findings(), func(f finding.Finding) bool { return f.Kind == finding.TwoClusters })
		}
		c.eventually("all nodes report two clusters", func() (bool, string) {
			return reports(alone.nodes[1]) && reports(c.nodes[2]) && reports(c.nodes[3]), fmt.Sprint(alone.nodes[1].Findings())
		})
		c.stop(2, 3)
		c.eventually("the finding ends with the other cluster", func() (bool, string) { return !reports(alone.nodes[1]), "" })
	})
}

// The only voter runs. With the learner counted as a voter, it would be no majority.
func TestRecoverOfALearnerIsRefusedBesideItsVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2, func(cfg *Config) { cfg.Self.Raft = cfg.Peers[cfg.NodeID] })
		c.start(1, 2)
		c.waitReady()
		c.giveLeadership(0, 1)
		c.giveLeadership(1, 1)
		c.removeNode(c.nodes[1], c.nodes[1].catalogNode(2))
		c.stop(2)
		if err := os.RemoveAll(c.dataDir(2)); err != nil {
			t.Fatal(err)
		}
		c.startJoining(2)
		c.addLearner(c.nodes[1], 2)
		for _, g := range c.nodes[2].Groups() {
			c.eventually("the learner has its configuration", func() (bool, string) { return len(g.Servers()) == 2 && g.Servers()[1].ID != "2", "" })
		}
		c.stop(2)

		if _, err := c.newNode(c.config(2)).Recover(withoutGaps); err == nil || !strings.Contains(err.Error(), "a majority of its 1 voters") {
			t.Errorf("the recovery of a learner: %v", err)
		}
	})
}

// Node 3 was away while the cluster shrank to node 1. By its own logs, one running node of three is no majority.
func TestRecoverRefusesBesideAMajorityThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(3)
		c.giveLeadership(0, 1)
		c.giveLeadership(1, 1)
		c.removeNode(c.nodes[1], c.nodes[1].catalogNode(3))
		c.removeNode(c.nodes[1], c.nodes[1].catalogNode(2))
		c.stop(2)

		if _, err := c.newNode(c.config(3)).Recover(withoutGaps); err == nil || !strings.Contains(err.Error(), "in contact with a majority") {
			t.Errorf("the recovery beside a running cluster: %v", err)
		}
	})
}

func TestNodeDoesNotStartAfterAnInterruptedRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.start(1)
		c.waitReady()
		c.stop(1)

		id, err := loadIdentity(c.dataDir(1), "test", 1, 2)
		if err != nil {
			t.Fatal(err)
		}
		id.Recovery, id.Recovering = 1, true
		if err := id.save(c.dataDir(1)); err != nil {
			t.Fatal(err)
		}
		if err := c.newNode(c.config(1)).Init(); !errors.Is(err, errRecoveryInterrupted) {
			t.Fatalf("the start: %v", err)
		}

		c.recoverUnheard(c.config(1))
		c.start(1)
		c.leader(1)
	})
}
