package raftnode

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
)

// withoutTimeouts gives the catalog's followers a heartbeat timeout that is far longer than the test.
// So only the notice that a process is dead can lead to a new leader.
func (c *testCluster) withoutTimeouts() (leader *Node) {
	leader = c.leader(fsm.CatalogGroup)
	for _, n := range c.nodes {
		rc := n.Catalog().Raft().ReloadableConfig()
		rc.HeartbeatTimeout, rc.ElectionTimeout = 10*testWait, 10*testWait
		if n != leader { // it would send heartbeats as rarely
			if err := n.Catalog().Raft().ReloadConfig(rc); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	return leader
}

// Close ends the connections differently from a crash, so the tests give the notice themselves.
func TestDeadLeaderIsReplacedEarly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		dead := c.withoutTimeouts()
		c.createTopic(dead, "last") // one follower does not have it yet, and must not stand
		term, stopped := dead.Catalog().Raft().CurrentTerm(), time.Now()
		c.stop(dead.cfg.NodeID)
		for _, n := range c.nodes {
			n.notePeerDeath(n.life.ctx, dead.cfg.NodeID)
		}
		l := c.leader(fsm.CatalogGroup).Catalog().Leading.Get()
		lease := dead.cfg.Timing.readLease()
		if took := l.Since.Sub(stopped); l.Term != term+1 || took < lease*3/4 || took > lease+100*time.Millisecond {
			t.Errorf("term %d began %s after the end of term %d; the read lease is %s", l.Term, took, term, lease)
		}
	})
}

// A firewall may reset connections. While the leader is heard, or only one node takes it for dead, it
// stays.
func TestFalseAlarmsElectNobody(t *testing.T) {
	t.Parallel()
	for _, heard := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			c.start(1, 2, 3)
			c.waitReady()
			leader := c.withoutTimeouts()
			term, id := leader.Catalog().Raft().CurrentTerm(), leader.cfg.NodeID
			alarmed := []*Node{c.nodes[id%3+1], c.nodes[(id+1)%3+1]}
			if !heard {
				alarmed = alarmed[:1]
				c.net.Cut(id, alarmed[0].cfg.NodeID, 1)
			}
			for _, n := range alarmed {
				n.notePeerDeath(n.life.ctx, id)
			}
			<-time.After(2 * earlyElectionWindow)
			for _, n := range c.nodes {
				if got := n.Catalog().Raft().CurrentTerm(); got != term {
					t.Errorf("leader heard %t: node %d went from term %d to %d", heard, n.cfg.NodeID, term, got)
				}
			}
		})
	}
}

// A leader that is cut off stops serving reads alone before its followers may elect, long before it steps down.
func TestReadLeaseEndsBeforeAnEarlyElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		leader := c.leader(fsm.CatalogGroup)
		g := leader.Catalog()
		if err := g.VerifyLeader(c.ctx()); err != nil || !g.HoldsLease() {
			t.Fatalf("a leader with a majority holds no lease: %v", err)
		}
		for id := range c.nodes {
			c.net.Cut(leader.cfg.NodeID, id, 1)
		}
		<-time.After(leader.cfg.Timing.readLease())
		if leads := g.Leading.Get() != nil; !leads || g.HoldsLease() {
			t.Errorf("it leads: %t, and holds the lease: %t", leads, g.HoldsLease())
		}
	})
}

func TestWhoStands(t *testing.T) {
	order := []electionPoll{{Node: 5, LastTerm: 3, LastIndex: 1}, {Node: 4, Witness: true, LastTerm: 2, LastIndex: 9},
		{Node: 2, LastTerm: 2, LastIndex: 8}, {Node: 3, LastTerm: 2, LastIndex: 8}, {Node: 1, Witness: true, LastTerm: 2, LastIndex: 8}}
	for i, s := range order {
		for j, o := range order {
			if s.outranks(o) != (i < j) {
				t.Errorf("%+v before %+v: %t", s, o, s.outranks(o))
			}
		}
	}
}

// A follower that has agreed confirms the old leader no more, even if that is heard again. One that has
// seen no end does not agree, even if it has never heard a leader.
func TestAgreeingEndsTheLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		leader := c.withoutTimeouts()
		id, g := leader.cfg.NodeID, leader.Catalog()
		q, follower, other := leaderGone{Leader: id, Term: g.term()}, c.nodes[id%3+1], (id+1)%3+1
		c.stop(other)
		c.net.Cut(id, other, 1)
		c.net.Cut(id, follower.cfg.NodeID, 1)
		<-time.After(leader.cfg.Timing.readLease() + 20*time.Millisecond)
		follower.changes.noteDeath(id)
		if s, _ := follower.handleLeaderGone(c.ctx(), q); !s.Agrees {
			t.Fatal("the follower does not agree")
		}
		c.net.Cut(id, follower.cfg.NodeID, -1)
		for range 15 {
			<-time.After(10 * time.Millisecond)
			if g.HoldsLease() {
				t.Fatal("the leader has renewed its lease")
			}
		}
		c.start(other)
		c.eventually("Raft to run", func() (bool, string) { return c.nodes[other].Catalog().Raft() != nil, "it does not" })
		if s, _ := c.nodes[other].handleLeaderGone(c.ctx(), q); s.Agrees {
			t.Error("a node that has just started agrees")
		}
	})
}
