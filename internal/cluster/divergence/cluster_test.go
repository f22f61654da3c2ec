package divergence_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// The topic of these tests has one partition in each Raft group. Node 2 leads the group of this one.
const group = 1

var partition = fsm.TP{Topic: 1, Partition: group}

type cluster struct {
	*clustertest.Rig
	topic *proxy.Topic
}

func newCluster(t *testing.T) cluster {
	r := clustertest.NewLinked(t, nil)
	r.EditNode = func(cfg *raftnode.Config) { cfg.Retention.LogRetainBytes = 1 }
	r.Start(1, 2, 3)
	r.Sees(r.Members[1], "the usual leaders", func(p *clientview.Published) bool { return slices.Equal(p.Leaders, []int32{1, 2, 3}) })

	c := cluster{r, r.Create(r.Members[1], "t", clustertest.Groups)}
	c.awaitHealth()
	c.write("first")
	return c
}

func (c cluster) write(value string) {
	c.T.Helper()
	leader := c.LeaderOf(group)
	c.Sees(leader, "its own leadership", func(p *clientview.Published) bool { return clustertest.Leads(p, "t", group) == leader.ID })
	if got := c.Produce(leader, c.topic, partition.Partition, clustertest.Batch(-1, -1, value)); got.Code != 0 {
		c.T.Fatalf("write %q: %+v", value, got)
	}
}

func (c cluster) awaitHealth() {
	c.T.Helper()
	for _, m := range c.Members {
		c.Reports(m, "health", func(s status.Cluster) bool { return s.Healthy })
	}
}

// spoil changes a node's state, as an entry would that only this node has applied.
func (c cluster) spoil(node int32, id uint32, change func(*fsm.Group)) {
	synctest.Wait()
	c.Members[node].Node.Group(id).Read(change)
	synctest.Wait()
	if err := c.Members[node].Node.Group(id).Advance(c.Ctx()); err != nil {
		c.T.Fatal(err)
	}
}

func otherRecord(s *fsm.Group) { s.Partitions[partition].Hash++ }

func (c cluster) digest(node int32, id uint32) (digest uint64) {
	c.Members[node].Node.Group(id).Read(func(s *fsm.Group) { digest = s.Digest() })
	return digest
}

func (c cluster) awaitSuspension(node int32, id uint32) {
	c.T.Helper()
	began, g := time.Now(), c.Members[node].Node.Group(id)
	c.Until("the suspension", func() bool { return g.Divergence() != nil })
	if took := time.Since(began); took > 10*time.Second || g.Leading.Get() != nil {
		c.T.Errorf("after %s the node leads: %t", took, g.Leading.Get() != nil)
	}
}

// awaitRepair waits until a node has the state of the next one, and checks that no other node was suspended.
func (c cluster) awaitRepair(node int32, id uint32) {
	c.T.Helper()
	c.Until("the repair", func() bool { return c.Members[node].Node.Group(id).Divergence() == nil })
	c.Until("equal states", func() bool { return c.digest(node, id) == c.digest(node%3+1, id) })
	for _, m := range c.Members {
		if m.ID != node && m.Node.Group(id).Divergences() > 0 {
			c.T.Errorf("node %d was suspended too", m.ID)
		}
	}
}

func (c cluster) awaitFinding(at int32, words string) {
	c.T.Helper()
	c.Reports(c.Members[at], words, func(s status.Cluster) bool {
		return !s.Healthy && slices.ContainsFunc(s.Shown(), func(f finding.Finding) bool {
			return f.Kind == finding.Diverged && strings.Contains(f.What, words)
		})
	})
}

func TestLeaderThatDiffersTakesTheStateOfTheMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.spoil(2, group, otherRecord)
		c.awaitSuspension(2, group)
		c.awaitFinding(1, "node 2: it serves nothing of Raft group 1")

		g := c.Members[2].Node.Group(group)
		c.Until("the new state", func() bool { return g.StateReplacements() > 0 })
		if d := g.Divergence(); !slices.Equal(d.Partitions, []fsm.TP{partition}) {
			t.Errorf("the partitions to quarantine are %v", d.Partitions)
		}
		c.awaitRepair(2, group)
		c.awaitHealth()

		c.Stop(2)
		c.Start(2)
		c.awaitHealth()
		watch.Pause(t.Context(), 5*time.Second)
		if c.Members[2].Node.Group(group).Divergences() > 0 {
			t.Error("a restart has brought the old state back")
		}
	})
}

func TestBusyGroupIsCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.spoil(3, group, otherRecord)

		g, began := c.Members[3].Node.Group(group), time.Now()
		for g.Divergences() == 0 || g.Divergence() != nil {
			if time.Since(began) > 10*time.Second {
				t.Fatalf("not repaired after 10 s: %+v", g.Divergence())
			}
			c.write("more")
			watch.Pause(t.Context(), 30*time.Millisecond)
		}
		c.awaitRepair(3, group)
	})
}

func TestIdleClusterWritesNothingToCompare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		watch.Pause(t.Context(), 5*time.Second)

		g := c.Members[2].Node.Group(group)
		before := g.Raft().LastIndex()
		watch.Pause(t.Context(), 20*time.Second)
		samples := g.Digests()
		if now := g.Raft().LastIndex(); now != before || samples[len(samples)-1].Index != now {
			t.Errorf("the log grew from %d to %d, and the digests are %v", before, now, samples)
		}
	})
}

func TestWronglyDeletedTopicComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.spoil(3, fsm.CatalogGroup, func(s *fsm.Group) {
			deleted := *s.Catalog.Topics[1]
			deleted.State = fsm.TopicDeleting
			s.Catalog.PutTopic(&deleted)
			s.Catalog.Version++
		})
		c.Sees(c.Members[3], "no topic", func(p *clientview.Published) bool { return p.View.Topics.Named("t") == nil })

		c.awaitSuspension(3, fsm.CatalogGroup)
		for _, g := range c.Members[3].Node.Groups() {
			if !g.Log().Suspended().Get() || g.Leading.Get() != nil {
				t.Errorf("a node with a wrong catalog serves Raft group %d", g.ID)
			}
		}
		c.awaitRepair(3, fsm.CatalogGroup)
		c.Sees(c.Members[3], "the topic", func(p *clientview.Published) bool { return p.View.Topics.Named("t") != nil })
		c.awaitHealth()
	})
}

func TestWithoutAMajorityTheOperatorDecides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		if err := c.Members[3].Cluster.Divergence.TakeStateOf(group, 2); err == nil {
			t.Error("a state was given up that differs from none")
		}

		c.Stop(1)
		c.LeaderOf(fsm.CatalogGroup)
		c.spoil(3, group, otherRecord)
		c.awaitFinding(2, "node 3: its state of Raft group 1 differs from that of node 2")
		watch.Pause(t.Context(), 15*time.Second)
		for _, m := range c.Members {
			if m.Node.Group(group).Divergences() > 0 {
				t.Fatalf("node %d was suspended on one node's word", m.ID)
			}
			if found := m.Cluster.Divergence.Findings(); len(found) != 1 || strings.Contains(found[0].Next, "all voters have responded") {
				t.Errorf("while a voter is down, node %d reports %v", m.ID, found)
			}
		}

		right := c.Members[2].Cluster.Divergence
		if err := c.Members[3].Cluster.Divergence.TakeStateOf(group, 2); err != nil {
			t.Fatal(err)
		}
		c.Until("the end of the findings", func() bool { return len(right.Findings())+len(c.Members[3].Cluster.Divergence.Findings()) == 0 })
		c.Start(1)
		c.awaitRepair(3, group)
		c.awaitHealth()
	})
}

// Node 1 returns after the logs were trimmed, and gets the snapshot of a leader whose state is wrong.
func TestSnapshotOfALeaderIsNoSecondOpinion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var wrong int32
		c.stopUntilItNeedsASnapshot(1, group, func() {
			wrong = c.LeaderOf(group).ID
			c.spoil(wrong, group, otherRecord)
			c.write("more") // so node 1 cannot see that the snapshot contradicts its own state
		})
		right := 5 - wrong

		for range 2 { // a restart does not make it one either
			c.Start(1)
			watch.Pause(t.Context(), 10*time.Second)
			if c.digest(1, group) != c.digest(wrong, group) || c.Members[right].Node.Group(group).Divergences() > 0 {
				t.Fatal("node 1 has no copy of the wrong state, or the right node was suspended")
			}
			c.Stop(1)
		}

		c.Start(1)
		for id := range c.Members {
			c.Until("a finding that names the copy, and asks for a choice", func() bool {
				return slices.ContainsFunc(c.Members[id].Cluster.Divergence.Findings(), func(f finding.Finding) bool {
					return strings.Contains(f.What, "does not count node 1, whose state began as a copy of another node's snapshot") &&
						strings.Contains(f.Next, "all voters have responded")
				})
			})
		}
		if err := c.Members[wrong].Cluster.Divergence.TakeStateOf(group, right); err != nil {
			t.Fatal(err)
		}
		c.Until("the repair of both", func() bool {
			g := c.Members[1].Node.Group(group)
			return g.Divergences() > 0 && g.Divergence() == nil && g.CopiedAt() == 0
		})
		c.awaitHealth()
		if c.digest(1, group) != c.digest(right, group) || c.Members[right].Node.Group(group).StateReplacements() > 0 {
			t.Error("the chosen state has not prevailed")
		}
	})
}

func TestStateFromASnapshotCountsOnceAllAgree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.stopUntilItNeedsASnapshot(1, group, func() {})
		c.Start(1)
		g := c.Members[1].Node.Group(group)
		c.Until("a confirmed snapshot", func() bool { return g.Log().SnapshotsInstalled().Get() > 0 && g.CopiedAt() == 0 })

		c.spoil(3, group, otherRecord)
		c.awaitSuspension(3, group)
		c.awaitRepair(3, group)
	})
}

// A script runs the command at both nodes.
func TestTwoNodesThatChooseEachOtherGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.Stop(1)
		c.LeaderOf(fsm.CatalogGroup)
		c.spoil(3, group, otherRecord)
		c.awaitFinding(2, "node 3: its state of Raft group 1 differs")
		c.awaitFinding(2, "node 2: its state of Raft group 1 differs")
		if err := errors.Join(c.Members[3].Cluster.Divergence.TakeStateOf(group, 2), c.Members[2].Cluster.Divergence.TakeStateOf(group, 3)); err != nil {
			t.Fatal(err)
		}

		c.Until("both nodes to resume", func() bool {
			return c.Members[2].Node.Group(group).Divergence() == nil && c.Members[3].Node.Group(group).Divergence() == nil
		})
		c.write("again")
	})
}

// The node is known to have applied a wrong entry, whose effect the digest leaves out.
func TestSuspendedStateIsReplacedAlthoughItsDigestIsEqual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		g := c.Members[3].Node.Group(group)
		if err := g.Suspend("a test", 0); err != nil {
			t.Fatal(err)
		}

		c.awaitRepair(3, group)
		if g.StateReplacements() == 0 {
			t.Error("the node has resumed with its own state")
		}
	})
}

// loseLastWrite makes nodes 1 and 3 forget an entry that node 2 has applied. They elect a leader while node 2 is cut off.
func (c cluster) loseLastWrite(beforeTheLoss func()) {
	copies := c.T.TempDir()
	move := func(from, to string) {
		if err := os.RemoveAll(to); err != nil {
			c.T.Fatal(err)
		}
		if err := os.CopyFS(to, os.DirFS(from)); err != nil {
			c.T.Fatal(err)
		}
	}

	c.Stop(1)
	c.Stop(3)
	for _, id := range []int32{1, 3} {
		move(c.DataDir(id), filepath.Join(copies, clustertest.RackOf(id)))
	}
	c.Start(1, 3)
	c.Until("node 2 to lead", func() bool { return c.Members[2].Node.Group(group).Leading.Get() != nil })
	c.awaitHealth()
	c.write("lone")
	beforeTheLoss()

	c.Cut(2, 1, 3)
	c.Stop(1, 3)
	for _, id := range []int32{1, 3} {
		move(filepath.Join(copies, clustertest.RackOf(id)), c.DataDir(id))
	}
	c.Start(1, 3)
	for range 4 { // their term must pass that of the lost entry
		c.Stop(1, 3)
		c.Start(1, 3)
		c.Until("a new leader", func() bool {
			return c.Members[1].Node.Group(group).Leading.Get() != nil || c.Members[3].Node.Group(group).Leading.Get() != nil
		})
	}
}

func TestTruncationOfAnAppliedEntrySuspendsTheGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.loseLastWrite(func() {})
		c.Heal()
		c.awaitSuspension(2, group)

		c.Cut(2, 1, 3)
		c.Stop(2)
		c.Start(2)
		d := c.Members[2].Node.Group(group).Divergence()
		if d == nil || !strings.Contains(d.Reason, "the leader has other entries") || !slices.Equal(d.Partitions, []fsm.TP{partition}) {
			t.Fatalf("after a restart the divergence is %+v", d)
		}
		c.Heal()
		c.awaitRepair(2, group)
		c.awaitHealth()
	})
}

func TestTruncationBelowASnapshotStopsTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.Members[2].Node
		c.loseLastWrite(func() {
			if err := n.Group(group).SaveState(c.Ctx()); err != nil {
				t.Fatal(err)
			}
		})
		c.Heal()
		c.Until("the node to stop", func() bool { return n.Err() != nil })
		if !strings.Contains(n.Err().Error(), "Raft group 1 has diverged") {
			t.Error(n.Err())
		}
	})
}

func TestSnapshotThatContradictsAnAppliedEntrySuspendsTheGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.loseLastWrite(func() {})
		c.trimLogs(1, 3)
		c.Heal()
		c.awaitSuspension(2, group)
		if d := c.Members[2].Node.Group(group).Divergence(); !strings.Contains(d.Reason, "the leader's snapshot") {
			t.Errorf("the reason is %q", d.Reason)
		}
		c.awaitRepair(2, group)
	})
}

// trimLogs makes nodes drop all of their logs that they can, as if their brokers had flushed everything.
func (c cluster) trimLogs(nodes ...int32) {
	for range 3 {
		for _, id := range nodes {
			g := c.Members[id].Node.Group(group)
			if err := g.Advance(c.Ctx()); err != nil {
				c.T.Fatal(err)
			}
			c.Settle()
			g.Log().SetCheckpoint(g.EncodeState())
			if err := g.SaveState(c.Ctx()); err != nil {
				c.T.Fatal(err)
			}
		}
	}
}
