package raftnode

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
)

func (c *testCluster) tellsOfTwoClusters(id int32, peers ...int32) {
	c.t.Helper()
	for _, peer := range peers {
		c.eventually("two clusters", func() (bool, string) {
			why := c.nodes[id].RejectedPeers()[peer]
			return why.Kind == finding.TwoClusters, why.Text
		})
	}
}

// These catalogs have no seed, and older builds tell none.
func TestTwoClustersWithoutSeeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.loseDataDirs(2, 3)
		c.waitReady()

		c.start(1)
		c.tellsOfTwoClusters(1, 2, 3)
		c.tellsOfTwoClusters(2, 1)
		c.tellsOfTwoClusters(3, 1)

		c.stop(1, 2, 3)
		var said strings.Builder
		cfg := c.config(2)
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &said})
		if _, err := c.newNode(cfg).Recover(withoutGaps); err != nil || !strings.Contains(said.String(), "there are two clusters") {
			t.Errorf("recover: %v; it says: %s", err, &said)
		}
	})
}

// The older cluster was recovered once, which the younger must not take for a recovery of its own.
func TestYoungerClusterMeetsARecoveredOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		seed := func(seed fsm.TopicSeed) {
			c.submit(c.leader(0), fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: 1, Seed: seed})
		}
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(1, 2, 3)
		if _, err := c.newNode(c.config(1)).Recover(withoutGaps); err != nil {
			t.Fatal(err)
		}
		c.start(1)
		seed(1)
		c.submit(c.nodes[1], fsm.KindAddNode, fsm.AddNode{ID: 2, Raft: c.peers[2]})

		c.loseDataDirs(2, 3)
		c.waitReady()
		seed(2)

		c.start(1)
		c.tellsOfTwoClusters(1, 2)
		c.tellsOfTwoClusters(2, 1)
		if _, nodes := c.nodes[2].CatalogNodes(); nodes[1] != nil {
			t.Errorf("the younger cluster has registered node 1: %+v", nodes[1])
		}
	})
}

// A node that lost its data_dir is no cluster, however long it runs.
func TestEmptyNodeIsNoSecondCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(3)
		if err := os.RemoveAll(c.dataDir(3)); err != nil {
			t.Fatal(err)
		}
		c.start(3)
		c.waitProblem(c.nodes[3], "members replace 3")

		c.nodes[1].CompareCluster(c.ctx(), 3)
		if why := c.nodes[1].RejectedPeers()[3]; why.Kind != finding.WrongDataDir {
			t.Errorf("node 1 says: %q", why)
		}
	})
}
