package raftnode

import (
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const waitsForOne = "waiting for node 1, which may have the state of a cluster"

func allPeers(cfg *Config) { cfg.Bootstrap.AllPeers = true }

// loseDataDirs stops all nodes, and starts some of them with an empty data_dir.
func (c *testCluster) loseDataDirs(ids ...int32) {
	c.t.Helper()
	for id := range c.nodes {
		c.stop(id)
	}
	c.startEmpty(ids...)
}

func (c *testCluster) startEmpty(ids ...int32) {
	c.t.Helper()
	for _, id := range ids {
		if err := os.RemoveAll(c.dataDir(id)); err != nil {
			c.t.Fatal(err)
		}
	}
	c.start(ids...)
}

func TestEmptyNodesWaitForASilentMember(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*Config){
		"all have the setting": allPeers,
		"only one has it":      func(cfg *Config) { cfg.Bootstrap.AllPeers = cfg.NodeID == 3 },
		"only the witness":     func(cfg *Config) { cfg.Bootstrap.AllPeers, cfg.Self.Witness = cfg.NodeID == 3, cfg.NodeID == 3 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 3, edit)
				c.start(1, 2, 3)
				c.createTopic(c.leader(0), "t")
				c.eventually("node 1 is a member", func() (bool, string) { return c.nodes[1].Member(), c.nodes[1].Problem().Text })

				c.loseDataDirs(2, 3)
				c.foundsNothing(waitsForOne, 2, 3)

				c.start(1)
				c.foundsNothing("does not let this node in", 2, 3)
			})
		})
	}
}

// A node that was added later has the state, although it is no founder.
func TestFoundersWaitForALaterMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Bootstrap.AllPeers, cfg.Bootstrap.Founders = true, []int32{2, 3} })
		c.start(1, 2, 3)
		c.admits(c.leader(0), 1)

		c.loseDataDirs(2, 3)
		c.foundsNothing(waitsForOne, 2, 3)
	})
}

// A node without its data_dir may still have the only copy on its broker.
func TestAllPeersIncludesTheirBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var up [4]atomic.Bool
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Bootstrap.AllPeers, cfg.Broker = true, slowlyKnownBroker{up: &up[cfg.NodeID]} })
		up[2].Store(true)
		up[3].Store(true)
		c.start(1, 2, 3)
		c.foundsNothing(waitsForOne, 2, 3)
		<-time.After(2 * joinPause)
		c.foundsNothing("the broker is down", 1)

		up[1].Store(true)
		c.waitReady()
	})
}

func TestOperatorLetsAMajorityStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var allowed [4]atomic.Bool
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.Bootstrap.AllPeers, cfg.Bootstrap.MayStartEarly = true, allowed[cfg.NodeID].Load
		})
		c.start(2, 3)
		allowed[2].Store(true)
		c.foundsNothing(waitsForOne, 2, 3)

		allowed[3].Store(true)
		c.waitReady()
	})
}

// The second machine of a move runs already, and the third does not.
func TestWaitingJoinerDoesNotHoldUpATakeover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.Bootstrap.AllPeers, cfg.Bootstrap.Founders, cfg.Bootstrap.MayStartEarly = true, []int32{1}, func() bool { return cfg.NodeID == 1 }
		})
		c.start(2)
		c.foundsNothing("raft.founders", 2)

		c.start(1)
		c.createTopic(c.leader(0), "t")
	})
}
