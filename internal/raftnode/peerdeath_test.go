package raftnode

import (
	"testing"
	"time"

	"lockstep/fsm"
)

// The heartbeat timeout is far longer than the test. So only the notice that the leader's
// process is dead can lead to a new leader. Close ends the connections differently from a
// crash, so the test gives the notice itself.
func TestDeadLeaderIsReplacedEarly(t *testing.T) {
	t.Parallel()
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
}
