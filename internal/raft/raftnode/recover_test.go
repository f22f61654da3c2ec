package raftnode

import (
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
)

// wantStopAfterRecovery waits until a node of the old cluster stops. It must not have voted.
func (c *testCluster) wantStopAfterRecovery(old *Node) {
	c.t.Helper()
	select {
	case <-old.Failed():
	case <-c.ctx().Done():
		c.t.Fatal("a node of the old cluster goes on")
	}
	if err := old.Err(); !strings.Contains(err.Error(), "recovered without this node") {
		c.t.Error(err)
	}
	if old.Catalog().Raft() != nil {
		c.t.Error("it has started its Raft groups")
	}
}

// Two of three nodes are lost. The third goes on alone with all its data and the next recovery
// number. An old node that comes back is kept out and stops.
func TestRecoverFromLostQuorum(t *testing.T) {
	bothStores(t, func(t *testing.T, kind string) {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 3, smallLogs(kind))
			c.start(1, 2, 3)
			c.waitReady()
			c.openLoad()
			stop := c.moveCheckpoints(1, 2, 3)
			c.load(1<<20, 8<<10)
			lead := c.leader(1).Group(1)
			if _, err := c.nodes[3].Group(1).Log().Applied().Wait(c.ctx(), lead.Log().Applied().Get()); err != nil {
				t.Fatal(err)
			}
			stop()
			end := c.nodes[3].loadEnd()
			c.stop(1, 2, 3)

			r, err := c.newNode(c.config(3)).Recover(withoutGaps)
			if err != nil {
				t.Fatal(err)
			}
			if r.Number != 1 || len(r.Groups) != 2 || r.Groups[1].LastIndex < 128 || r.Groups[1].Servers != 3 {
				t.Errorf("the report is %+v", r)
			}
			c.start(3)
			g := c.leader(1).Group(1)
			if term := g.term(); term <= r.Groups[1].LastTerm+fsm.SkippedEpochs {
				t.Errorf("the survivor leads in term %d, which the lost nodes may have used", term)
			}
			c.leader(0)
			if got := c.nodes[3].loadEnd(); got != end {
				t.Fatalf("the log ends at offset %d after the recovery, it was %d", got, end)
			}
			results := make(chan fsm.Result, 1)
			g.Propose(fsm.AppendCommand(loadTP, loadBatch(100)), func(r fsm.Result, err error) {
				if err != nil {
					t.Error(err)
				}
				results <- r
			})
			if r := <-results; r.Verdict != fsm.Appended || r.BaseOffset != end {
				t.Fatalf("the first batch after the recovery: %+v", r)
			}
			g.Read(func(s *fsm.Group) {
				if last := s.Partitions[loadTP].LastBatch; last.Base != end || last.EpochSequence() != partlog.EpochStart(1) {
					t.Errorf("it is stored as %+v", last)
				}
			})
			newLogReader(t, g).compareState()

			// an old node comes back
			c.start(1)
			c.wantStopAfterRecovery(c.nodes[1])
			c.load(64<<10, 8<<10)

			// recover a second time; a restart keeps the number
			c.stop(1, 3)
			if r, err := c.newNode(c.config(3)).Recover(withoutGaps); err != nil || r.Number != 2 || r.Groups[0].Servers != 1 {
				t.Fatalf("%+v, %v", r, err)
			}
			c.start(3)
			c.load(64<<10, 8<<10)
			c.leader(1).Group(1).Read(func(s *fsm.Group) {
				if s.Recovery != 2 || s.Partitions[loadTP].Epoch != 2 {
					t.Errorf("the group is at recovery %d, the partition at %d", s.Recovery, s.Partitions[loadTP].Epoch)
				}
			})
		})
	})
}

// Recover changes nothing on a node that is damaged or was never a member.
func TestRecoverRefuses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(cfg *Config) { cfg.EntryBytes = 8 << 10 })
		if _, err := c.newNode(c.config(1)).Recover(withoutGaps); err == nil || !strings.Contains(err.Error(), "never been a member") {
			t.Fatalf("an empty data_dir is recovered: %v", err)
		}
		c.start(1)
		c.waitReady()
		c.openLoad()
		c.load(128<<10, 8<<10)
		c.stop(1)
		path, at := walEntry(t, groupDir(c.dataDir(1), 1), 10)
		flip(t, path, at)
		if _, err := c.newNode(c.config(1)).Recover(withoutGaps); err == nil {
			t.Fatal("a damaged log is recovered")
		}
		if id, err := loadIdentity(c.dataDir(1), "test", 1, 2); err != nil || id.Recovery != 0 {
			t.Errorf("the recovery number is %d, %v", id.Recovery, err)
		}
	})
}

// A new node that enters a recovered cluster is not refused as an old one.
func TestJoinAfterRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2)
		id := c.createTopic(c.nodes[1], "kept")
		c.waitState(c.nodes[1].Catalog(), "node 1 has the topic", hasTopic(id, "kept"))
		c.stop(1, 2)
		if _, err := c.newNode(c.config(1)).Recover(withoutGaps); err != nil {
			t.Fatal(err)
		}
		c.start(1)
		c.leader(0)
		c.start(3)
		c.waitRegistered(1)
		c.eventually("node 3 is refused, because no operator added it", func() (bool, string) {
			return strings.Contains(c.nodes[3].Problem().Text, "members add 3"), c.nodes[3].Problem().Text
		})
		if r, err := c.nodes[1].Submit(c.ctx(), fsm.CatalogGroup, fsm.Control(fsm.KindAddNode, fsm.AddNode{ID: 3, Raft: c.nodes[1].Address(3)})); err != nil || r.Verdict != fsm.Done {
			t.Fatalf("%+v, %v", r, err)
		}
		c.waitState(c.nodes[1].Catalog(), "node 3 is registered", func(s *fsm.Group) bool { return s.Catalog.Nodes[3] != nil })
		c.eventually("node 3 is a member", func() (bool, string) { return c.nodes[3].Member(), c.nodes[3].Problem().Text })
		if got := c.nodes[3].identity.Load().Recovery; got != 1 {
			t.Errorf("the new node is of recovery %d", got)
		}
		// members respond to its calls
		if r, err := c.nodes[3].submitTo(c.ctx(), c.nodes[3].Catalog(), 1, false,
			fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "new", Partitions: 1, Groups: 1})); err != nil || r.Verdict != fsm.Done {
			t.Errorf("the new node is not heard: %+v, %v", r, err)
		}
	})
}

// withoutGaps accepts the plan of a recovery as it is.
func withoutGaps(*fsm.RecoveryPlan, *fsm.Catalog) error { return nil }
