package raftnode

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const usualTimeout, longTimeout, shortTimeout = 500 * time.Millisecond, 10 * time.Second, 60 * time.Millisecond

func (t *Timing) setTimeouts(d time.Duration) {
	t.HeartbeatTimeout, t.ElectionTimeout, t.LeaseTimeout = d, d, d*4/5
}

// mixedCluster is three nodes, of which node 1 leads group 1.
type mixedCluster struct {
	leader, followers time.Duration
}

func (m mixedCluster) run(t *testing.T, f func(*testing.T, *testCluster, *Group)) {
	t.Run(fmt.Sprintf("%+v", m), func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 3, func(cfg *Config) {
				cfg.Timing.setTimeouts(m.followers)
				if cfg.NodeID == 1 {
					cfg.Timing.setTimeouts(m.leader)
				}
			})
			c.start(1, 2, 3)
			c.waitReady()
			g := c.nodes[1].Group(1)
			c.eventually("node 1 leads", func() (bool, string) {
				if g.Raft().State() == raft.Follower {
					_ = c.nodes[2].standForElection(c.nodes[1])
				}
				return g.Leading.Get() != nil, "it does not"
			})
			f(t, c, g)
		})
	})
}

func (c *testCluster) isolate(id int32) {
	for other := range c.peers {
		c.net.Cut(id, other, 1)
		c.net.Cut(other, id, 1)
	}
}

// successor reports whether a node other than node 1 leads group 1.
func (c *testCluster) successor() bool {
	return c.nodes[2].Group(1).raftLeads() || c.nodes[3].Group(1).raftLeads()
}

func TestIdleLeaderWithALongerTimeoutStays(t *testing.T) {
	t.Parallel()
	for _, m := range []mixedCluster{{longTimeout, usualTimeout}, {longTimeout, 2 * shortTimeout}} {
		m.run(t, func(t *testing.T, c *testCluster, _ *Group) {
			for range 1000 {
				<-time.After(10 * time.Millisecond)
				for id, n := range c.nodes {
					if leader := n.Group(1).Leader.Get(); leader != 1 {
						t.Fatalf("node %d takes node %d for the leader", id, leader)
					}
				}
			}
		})
	}
}

func TestLeaseEndsBeforeFollowersWithShorterTimeoutsElect(t *testing.T) {
	t.Parallel()
	for _, m := range []mixedCluster{{longTimeout, usualTimeout}, {longTimeout, shortTimeout}} {
		m.run(t, func(t *testing.T, c *testCluster, g *Group) {
			if err := g.VerifyLeader(c.ctx()); err != nil || !g.HoldsLease() {
				t.Fatalf("it holds the lease: %t, %v", g.HoldsLease(), err)
			}
			c.isolate(1)
			<-time.After(m.followers / 4)
			if g.HoldsLease() {
				t.Error("its lease outlasts that of its followers")
			}
			c.eventually("a successor", func() (bool, string) { return c.successor(), "none" })
		})
	}
}

// Both followers confirm the leader, and are back at once with a timeout below its lease.
func TestRestartWithAShorterTimeoutKeepsTheLease(t *testing.T) {
	t.Parallel()
	mixedCluster{leader: longTimeout, followers: 4 * usualTimeout}.run(t, func(t *testing.T, c *testCluster, g *Group) {
		if err := g.VerifyLeader(c.ctx()); err != nil || !g.HoldsLease() {
			t.Fatalf("it holds no lease: %v", err)
		}
		c.isolate(1)
		c.stop(2, 3)
		c.edit = func(cfg *Config) { cfg.Timing.setTimeouts(shortTimeout) }
		c.start(2, 3)
		for ctx := c.ctx(); !c.successor(); <-time.After(time.Millisecond) {
			if ctx.Err() != nil {
				t.Fatal(context.Cause(ctx))
			}
		}
		if g.HoldsLease() {
			t.Error("it holds the lease beside its successor")
		}
	})
}
