package raftnode

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/transport"
)

// loneFounderCluster returns three members, of which the founder, node 1, lists only itself.
func loneFounderCluster(t *testing.T) *testCluster {
	var up atomic.Bool
	up.Store(true)
	c := newTestCluster(t, 3, func(cfg *Config) {
		cfg.Broker = slowlyKnownBroker{up: &up} // only a node with a broker reads its logs without a majority
		cfg.Bootstrap.AllPeers, cfg.Bootstrap.Founders = true, []int32{1}
		if cfg.NodeID == 1 {
			cfg.Peers = map[int32]string{1: cfg.Peers[1]}
		}
	})
	c.start(2, 3, 1) // nodes that wait to be added hold nobody up
	c.setSeed(1)
	for id := int32(2); id <= 3; id++ {
		c.admits(c.nodes[1], id)
		joining := c.addLearner(c.nodes[1], id) // it stays a learner, so that node 1 leads
		c.submit(c.nodes[1], fsm.KindNodeJoined, fsm.NodeJoined{ID: id, StateIndex: joining.StateIndex})
	}
	return c
}

func (c *testCluster) setSeed(seed fsm.TopicSeed) {
	c.submit(c.leader(0), fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: 1, Seed: seed})
}

func TestUnlistedMembersStopAFounding(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := loneFounderCluster(t)
		c.stop(1)
		c.startEmpty(1)
		c.foundsNothing("node 2 calls this node", 1)

		c.stop(2, 3)
		c.foundsNothing("node 2 calls this node", 1)

		c.startEmpty(2, 3)
		c.leader(0)
	})
}

func TestUnlistedMemberOfAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := loneFounderCluster(t)
		c.loseDataDirs(1)
		c.setSeed(2)

		c.start(2)
		c.tellsOfTwoClusters(1, 2)
		c.tellsOfTwoClusters(2, 1)
		if _, err := c.nodes[2].Call(c.ctx(), 1, transport.MethodWatch, nil); err == nil || !strings.Contains(err.Error(), "not in raft.peers") {
			t.Errorf("another call than a join: %v", err)
		}
		if _, nodes := c.nodes[1].CatalogNodes(); nodes[2] != nil {
			t.Errorf("the younger cluster has registered node 2: %+v", nodes[2])
		}
	})
}

// After a restart, node 1 no longer has the address of the node that was removed.
func TestRemovedNodeIsNoSecondCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := loneFounderCluster(t)
		c.stop(3)
		c.submit(c.nodes[1], fsm.KindRemoveNode, fsm.RemoveNode{ID: 3})
		c.submit(c.nodes[1], fsm.KindNodeLeft, fsm.NodeLeft{ID: 3, StateIndex: c.nodes[1].catalogNode(3).StateIndex})
		<-time.After(time.Second)
		c.stop(1)
		c.start(1, 3)
		<-time.After(3 * compareEvery)

		_, err := c.nodes[3].Call(c.ctx(), 1, transport.MethodJoin, []byte("{}"))
		if _, refused := errors.AsType[*transport.RefusedError](err); !refused {
			t.Errorf("the removed node calls: %v", err)
		}
		for id, n := range c.nodes {
			if notes := n.otherCluster.All(); len(notes) > 0 {
				t.Errorf("node %d says: %v", id, notes)
			}
		}
	})
}
