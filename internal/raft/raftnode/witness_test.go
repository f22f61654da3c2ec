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

	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

func raiseToServingLevel() fsm.Command {
	return fsm.Control(fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: fsm.MinServingLevel, Seed: 1})
}

// hear tells a node what others would announce.
func hear(n *Node, others ...*Node) {
	for _, g := range n.Groups() {
		heard := make(map[int32]uint64)
		for _, o := range others {
			n.NoteRole(o.cfg.NodeID, o.cfg.Self.Witness)
			heard[o.cfg.NodeID] = o.Group(g.ID).CheckpointIndex()
		}
		g.NoteCheckpoints(heard, 0, false)
	}
}

// newWitnessCluster returns a cluster with small logs, in which node 3 is the witness.
func newWitnessCluster(t *testing.T) *testCluster {
	return newTestCluster(t, 3, func(cfg *Config) {
		smallLogs(StoreWAL)(cfg)
		cfg.Appends.Entries, cfg.Self.Witness = 2, cfg.NodeID == 3
	})
}

func (c *testCluster) raiseLevel() {
	c.t.Helper()
	c.eventually("the level is raised", func() (bool, string) {
		_, err := c.leader(fsm.CatalogGroup).Submit(c.ctx(), fsm.CatalogGroup, raiseToServingLevel())
		return err == nil, fmt.Sprint(err)
	})
}

func runningWitnessCluster(t *testing.T) *testCluster {
	c := newWitnessCluster(t)
	c.start(1, 2, 3)
	c.raiseLevel()
	c.waitReady()
	return c
}

// exchange lets all running nodes hear each other.
func (c *testCluster) exchange() {
	for _, n := range c.nodes {
		hear(n, slices.Collect(maps.Values(c.nodes))...)
	}
}

// Whichever two nodes found the cluster, no entry has the witness's field below its feature level.
func TestWitnessInEveryOrderOfFirstStarts(t *testing.T) {
	for _, order := range [][3]int32{{1, 2, 3}, {1, 3, 2}, {3, 2, 1}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newWitnessCluster(t)
				c.start(order[0], order[1])
				c.leader(fsm.CatalogGroup)
				c.start(order[2])
				if order[2] == 3 {
					c.waitProblem(c.nodes[3], "a witness needs feature level 8")
				} else {
					c.eventually("a founding witness has three voters", func() (bool, string) {
						got := c.nodes[3].Catalog().Voters()
						return len(got) == 3, fmt.Sprint(got)
					})
				}
				lead := c.leader(fsm.CatalogGroup).Catalog()
				c.waitState(lead, "the nodes with a broker register", func(s *fsm.Group) bool { return len(s.Catalog.Nodes) >= 2 })
				for i := uint64(1); i <= lead.Log().Applied().Get(); i++ {
					if entry, err := lead.Log().Entry(i); err != nil || strings.Contains(string(entry), "witness") {
						t.Fatalf("entry %d names a witness too early: %q, %v", i, entry, err)
					}
				}
				c.raiseLevel()
				c.waitReady()
				for id, n := range c.nodes {
					if n.Witness() != 3 || !slices.Equal(n.WithBroker(n.Peers()), []int32{1, 2}) {
						t.Errorf("node %d takes node %d for the witness", id, n.Witness())
					}
				}
			})
		})
	}
}

func TestTwoWitnessesFoundNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Self.Witness = cfg.NodeID > 1 })
		c.start(2, 3)
		for _, n := range c.nodes {
			c.waitProblem(n, "nodes [2 3] have node.witness: true")
			if n.Member() {
				t.Error("a cluster without a broker was founded")
			}
		}
	})
}

func TestRoleIsFixed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := runningWitnessCluster(t)
		c.eventually("the identity has the witness", func() (bool, string) { return c.nodes[1].identity.Load().KnownWitness == 3, "none" })
		c.stop(1, 2, 3)
		for _, id := range []int32{1, 3} {
			cfg := c.config(id)
			cfg.Self.Witness = !cfg.Self.Witness
			if _, err := c.openAs(id, cfg); err == nil || !strings.Contains(err.Error(), "the role is fixed") {
				t.Errorf("node %d starts in the other role: %v", id, err)
			}
		}
		cfg := c.config(3)
		cfg.Self.Witness = false
		if _, err := c.newNode(cfg).Recover(withoutGaps); err == nil || !strings.Contains(err.Error(), "recover on a node with a broker") {
			t.Errorf("the witness is recovered: %v", err)
		}
		c.start(1) // alone, so it cannot read its catalog
		if got := c.nodes[1].Witness(); got != 3 {
			t.Errorf("after a restart the witness is node %d", got)
		}
	})
}

func TestMovedWitnessDoesNotVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := runningWitnessCluster(t)
		c.stop(3)
		kept := t.TempDir()
		copyData(t, kept, c.dataDir(3))
		copyData(t, c.dataDir(3), kept)
		for range 2 {
			c.start(3)
			c.waitProblem(c.nodes[3], "lockstep members replace")
			if c.nodes[3].Catalog().Raft() != nil {
				t.Fatal("a copied witness votes")
			}
			c.stop(3)
		}
	})
}

// caughtUp waits until a node has applied all that the load's leader has.
func (c *testCluster) caughtUp(id int32) *Group {
	c.t.Helper()
	g := c.nodes[id].Group(1)
	if _, err := g.Log().Applied().Wait(c.ctx(), c.leader(1).Group(1).Log().Applied().Get()); err != nil {
		c.t.Fatalf("node %d does not follow: %+v", id, g.LogStatus())
	}
	return g
}

// snapshotNow takes a snapshot, which trims the log.
func snapshotNow(t *testing.T, g *Group) {
	t.Helper()
	if err := g.Raft().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
}

// The witness begins from a snapshot that ends just where node 2's log does. It has taken newer
// snapshots when it must fill node 2, so Raft no longer knows the term of that entry.
func TestWitnessRemembersTheTermOfItsFirstSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := runningWitnessCluster(t)
		c.openLoad()
		c.stop(3)
		c.load(256<<10, 8<<10)
		for _, id := range []int32{1, 2} {
			f := newLogReader(t, c.caughtUp(id))
			f.follow(f.log.Applied().Get())
			f.setCheckpoint()
		}
		c.exchange()
		a, b := c.nodes[1].Group(1), c.nodes[2].Group(1)
		c.eventually("node 1's snapshot ends where node 2's log does", func() (bool, string) {
			for range 2 {
				snapshotNow(t, a)
			}
			return a.LogStatus().SnapshotIndex == b.LogStatus().LastIndex, fmt.Sprintf("%+v, %+v", a.LogStatus(), b.LogStatus())
		})
		c.stop(2)
		end := b.LogStatus().LastIndex
		c.start(3)
		c.load(256<<10, 8<<10)
		w := c.caughtUp(3)
		if w.Log().SnapshotsInstalled().Get() != 1 || w.Log().Missing() != end {
			t.Fatalf("the witness began after entry %d, and node 2's log ends at %d", w.Log().Missing(), end)
		}
		snapshotNow(t, w)
		c.stop(1, 3)
		if err := os.RemoveAll(c.dataDir(1)); err != nil {
			t.Fatal(err)
		}
		c.start(2, 3)
		if g := c.caughtUp(2); g.Log().SnapshotsInstalled().Get() > 0 {
			t.Error("node 2 got a snapshot, and its broker has nobody to copy from")
		}
		var l raft.Log
		if err := c.nodes[3].Group(1).running.Load().stores.logs.GetLog(end, &l); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("the witness has entry %d, so the test shows nothing: %v", end, err)
		}
	})
}
