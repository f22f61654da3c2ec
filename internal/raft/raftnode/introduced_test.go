package raftnode

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/testkit/simnet"
	"lockstep/transport"
)

// Names resolve at different times, so two founders may each have seen only the third. If one of the two
// leads the catalog, the other cannot learn of it from the catalog.
func TestFounderThatNeverSawTheLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(2, 3)
		c.waitRegistered(2, 3)
		follower := c.nodes[5-c.leader(fsm.CatalogGroup).cfg.NodeID]

		n := c.newNode(c.config(1))
		if err := n.Init(); err != nil {
			t.Fatal(err)
		}
		conf := firstConfiguration(n.cfg.Peers)
		if _, err := n.enter(c.ctx(), joinResponse{Known: map[int32]string{follower.cfg.NodeID: follower.Incarnation()}}, conf); err != nil {
			t.Fatal(err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		c.start(1)
		c.waitState(c.nodes[1].Catalog(), "node 1 follows", func(s *fsm.Group) bool { return len(s.Catalog.Nodes) == 3 })
	})
}

// Only a member that this node knows can introduce another, and only one that it does not know.
func TestIntroductionsChangeNothingKnown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := New(newTestCluster(t, 3, nil).config(1))
		n.identity.Store(&identity{Member: true, Known: map[int32]string{2: "two"}})
		n.noteIntroductions(map[int32]joinResponse{
			2: {Incarnation: "other", Admitted: true, Known: map[int32]string{3: "by a stranger"}},
			3: {Incarnation: "three", Admitted: true, Known: map[int32]string{3: "by itself"}}})
		if got, ok := n.knownIncarnation(3); ok {
			t.Errorf("node 3 was introduced %s", got)
		}
		n.noteIntroductions(map[int32]joinResponse{2: {Incarnation: "two", Admitted: true, Known: map[int32]string{2: "other", 3: "three"}}})
		for id, want := range map[int32]string{2: "two", 3: "three"} {
			if got, _ := n.knownIncarnation(id); got != want {
				t.Errorf("node %d is %q", id, got)
			}
		}
	})
}

// Node 3 is away while node 4 is added and node 2 removed. It returns when node 1 is lost.
func TestReturningNodeAcceptsANewMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.Self.Raft = cfg.Peers[cfg.NodeID]
			if cfg.NodeID != 4 {
				delete(cfg.Peers, 4)
			}
		})
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(3)

		c.peers[4] = simnet.Address(4)
		c.submit(c.leader(0), fsm.KindAddNode, fsm.AddNode{ID: 4, Raft: c.peers[4]})
		c.startJoining(4)
		c.promote(c.nodes[1], c.addLearner(c.nodes[1], 4))
		for group := range uint32(2) {
			c.giveLeadership(group, 1)
			if err := c.leader(group).Group(group).Remove("2"); err != nil {
				t.Fatal(err)
			}
		}

		c.stop(1, 2)
		c.start(3)
		c.leader(1)
		c.createTopic(c.nodes[3], "with two of three")
	})
}

// The raft.peers of node 3 lists only node 1, which admits it. Node 2 leads.
func TestNewNodeAcceptsALeaderThatItDoesNotList(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2, func(cfg *Config) { cfg.Self.Raft = cfg.Peers[cfg.NodeID] })
		c.start(1, 2)
		c.waitReady()
		for group := range uint32(2) {
			c.giveLeadership(group, 2)
		}

		c.peers[3] = simnet.Address(3)
		c.submit(c.nodes[2], fsm.KindAddNode, fsm.AddNode{ID: 3, Raft: c.peers[3]})
		cfg := c.config(3)
		cfg.Join = true
		delete(cfg.Peers, 2)
		if _, err := c.openAs(3, cfg); err != nil {
			t.Fatal(err)
		}
		c.addLearner(c.nodes[2], 3)
	})
}

func (c *testCluster) giveLeadership(group uint32, to int32) {
	c.t.Helper()
	if old := c.leader(group); old != c.nodes[to] {
		if err := old.Group(group).Transfer(c.ctx(), to, "a test"); err != nil {
			c.t.Fatal(err)
		}
	}
}

// Node 9 was never a member. It claims a catalog that no node will ever reach.
func TestIntroductionsEndWhenAKnownNodeLeads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		n, stranger := c.nodes[1], transport.Hello{NodeID: 9, Incarnation: "nine", FeatureLevel: fsm.FeatureLevel}
		claim := joinRequest{Node: fsm.CatalogNode{Raft: simnet.Address(9)}, Cluster: clusterSummary{Knows: n.Incarnation(), Catalog: 1 << 40}}
		n.noteNewerMember(stranger, claim)
		if n.Admit(stranger, true) == nil {
			t.Error("a node that has a leader admits the caller")
		}

		c.stop(2, 3)
		<-time.After(3 * time.Second)
		n.noteNewerMember(stranger, claim)
		if err := n.Admit(stranger, true); err != nil {
			t.Fatalf("a node without a leader: %v", err)
		}

		c.start(2, 3)
		c.waitReady()
		<-time.After(2 * compareEvery)
		if n.Admit(stranger, true) == nil {
			t.Error("the caller is still admitted when the node has a leader again")
		}
	})
}

func TestOnlyAMemberWithANewerCatalogIntroducesItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for name, tt := range map[string]struct {
			from     transport.Hello
			cluster  clusterSummary
			admitted bool
		}{
			"a newer member":          {transport.Hello{Incarnation: "four"}, clusterSummary{Knows: "one", Catalog: 6}, true},
			"no newer catalog":        {transport.Hello{Incarnation: "four"}, clusterSummary{Knows: "one", Catalog: 5}, false},
			"it knows another node 1": {transport.Hello{Incarnation: "four"}, clusterSummary{Knows: "other", Catalog: 6}, false},
			"a removed incarnation":   {transport.Hello{Incarnation: "removed"}, clusterSummary{Knows: "one", Catalog: 6}, false},
			"a recovered node":        {transport.Hello{Incarnation: "four", Recovery: 1}, clusterSummary{Knows: "one", Catalog: 6}, false},
		} {
			n := New(newTestCluster(t, 4, func(cfg *Config) { cfg.Self.Incarnation = "one" }).config(1))
			n.identity.Store(&identity{Member: true, Catalog: 5, Former: map[int32][]string{4: {"removed"}}})
			tt.from.NodeID = 4
			n.noteNewerMember(tt.from, joinRequest{Cluster: tt.cluster})
			if err := n.checkIdentity(4, tt.from.Incarnation); (err == nil) != tt.admitted {
				t.Errorf("%s: %v", name, err)
			}

			n.identity.Store(&identity{Member: true, Catalog: 6})
			if n.checkIdentity(4, tt.from.Incarnation) == nil {
				t.Errorf("%s: the node is admitted although the catalog of that version lacks it", name)
			}
		}
	})
}
