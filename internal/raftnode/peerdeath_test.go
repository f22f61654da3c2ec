package raftnode

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
)

// The heartbeat timeout is far longer than the test. So only the notice that the leader's
// process is dead can lead to a new leader. Close ends the connections differently from a
// crash, so the test gives the notice itself.
func TestDeadLeaderIsReplacedEarly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		normal := 10 * testWait
		for _, n := range c.nodes {
			for _, g := range n.Groups() {
				rc := g.Raft().ReloadableConfig()
				rc.HeartbeatTimeout, rc.ElectionTimeout = normal, normal
				if err := g.Raft().ReloadConfig(rc); err != nil {
					t.Fatal(err)
				}
			}
		}
		dead := c.leader(fsm.CatalogGroup).cfg.NodeID
		c.stop(dead)
		for _, n := range c.nodes {
			n.notePeerDeath(n.life.ctx, dead)
		}
		next := c.leader(fsm.CatalogGroup)
		if next.cfg.NodeID == dead {
			t.Fatalf("node %d leads after it was stopped", dead)
		}
		// After the election the timeouts are normal again.
		back := time.NewTicker(10 * time.Millisecond)
		defer back.Stop()
		patience := time.After(testWait)
		for _, n := range c.nodes {
			for n.Catalog().Raft().ReloadableConfig().HeartbeatTimeout != normal {
				select {
				case <-back.C:
				case <-patience:
					t.Fatalf("node %d stays at a heartbeat timeout of %s", n.cfg.NodeID, n.Catalog().Raft().ReloadableConfig().HeartbeatTimeout)
				}
			}
		}
	})
}

// A peer that dies twice within hasteTimeout raises two alarms. The second must not take the
// reduced timeout of the first for the normal one.
func TestTwoAlarmsLeaveTheNormalTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Timing.HeartbeatTimeout, cfg.Timing.ElectionTimeout = time.Second, time.Second })
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(2, 3)
		g := c.nodes[1].Catalog()
		timeout := func() time.Duration { return g.Raft().ReloadableConfig().HeartbeatTimeout }
		c.eventually("the group to be without a leader", func() (bool, string) { return g.Leader.Get() == 0, "it has one" })

		first, endFirst := context.WithCancel(c.ctx())
		defer endFirst()
		var alarms sync.WaitGroup
		alarms.Go(func() { g.hastenElection(first, 2) })
		c.eventually("the reduced timeout", func() (bool, string) { return timeout() < time.Second, timeout().String() })
		second, endSecond := context.WithTimeout(c.ctx(), time.Second)
		defer endSecond()
		time.AfterFunc(300*time.Millisecond, endFirst)
		g.hastenElection(second, 2)
		alarms.Wait()
		if got := timeout(); got != time.Second {
			t.Errorf("the heartbeat timeout stays at %s", got)
		}
	})
}
