package raftnode

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/testkit/slowdisk"
)

// sickMachine is what a test orders of one node's disk and network.
type sickMachine struct {
	sync, stalledUntil atomic.Int64 // nanoseconds, and those since 1970
	syncs              atomic.Int64
	losesEntries       atomic.Bool
}

func (m *sickMachine) wait(syncs int) {
	m.syncs.Add(int64(syncs))
	<-time.After(max(time.Duration(m.sync.Load())*time.Duration(syncs), time.Until(time.Unix(0, m.stalledUntil.Load()))))
}

// lossyRaft loses the requests that carry entries, as a link does that passes only small packets.
type lossyRaft struct {
	*groupTransport
	m *sickMachine
}

func (l lossyRaft) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if len(q.Entries) > 0 && l.m.losesEntries.Load() {
		<-time.After(10 * time.Second) // as long as a request may make no progress
		return errors.New("lost")
	}
	return l.groupTransport.AppendEntries(id, to, q, r)
}

func (lossyRaft) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

type sickCluster struct {
	*testCluster
	machines map[int32]*sickMachine
	topics   int
}

// newSickCluster has the timeouts that users get. lossy lets losesEntries work, and costs the pipelines.
func newSickCluster(t *testing.T, lossy bool) *sickCluster {
	c := &sickCluster{machines: make(map[int32]*sickMachine), testCluster: newTestCluster(t, 3, func(cfg *Config) {
		cfg.Timing.StoreTimeout, cfg.Timing.LeaseTimeout = 0, 400*time.Millisecond
	})}

	for id := range c.peers {
		m, n := new(sickMachine), c.newNode(c.config(id))
		if lossy {
			n.hooks.trans = func(_ uint32, inner raftTransport) raftTransport {
				return lossyRaft{inner.(*groupTransport), m}
			}
		}
		n.WrapStores(slowdisk.Stores(m.wait))
		if err := errors.Join(n.Init(), n.Open()); err != nil {
			t.Fatal(err)
		}
		c.machines[id], c.nodes[id] = m, n
	}

	c.waitReady()
	c.write(3)
	<-time.After(time.Second)
	return c
}

func (c *sickCluster) write(times int) {
	for range times {
		c.topics++
		c.createTopic(c.leader(fsm.CatalogGroup), fmt.Sprint("t", c.topics))
	}
}

func (c *sickCluster) slow(sync time.Duration, ids ...int32) {
	for _, id := range ids {
		c.machines[id].sync.Store(int64(sync))
	}
}

func (c *sickCluster) stall(d time.Duration, ids ...int32) {
	for _, id := range ids {
		c.machines[id].stalledUntil.Store(time.Now().Add(d).UnixNano())
	}
}

// successor waits until another node than old leads.
func (c *sickCluster) successor(old *Node, within time.Duration) *Node {
	c.t.Helper()
	for end := time.Now().Add(within); time.Now().Before(end); <-time.After(10 * time.Millisecond) {
		for _, n := range c.nodes {
			if n != old && n.Catalog().Leading.Get() != nil {
				return n
			}
		}
	}
	c.t.Fatalf("no other node than %d leads after %s", old.cfg.NodeID, within)
	return nil
}

func TestElectionsEndOnSlowDisksAndTheTimeoutShrinksAgain(t *testing.T) {
	t.Parallel()
	for _, sync := range []time.Duration{150 * time.Millisecond, 300 * time.Millisecond, 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newSickCluster(t, false)
			old := c.leader(fsm.CatalogGroup)
			term := old.Catalog().term()
			c.slow(sync, 1, 2, 3)
			c.write(6)
			if old.Catalog().term() != term {
				t.Errorf("all syncs take %s, and the leader has changed", sync)
			}

			c.isolate(old.cfg.NodeID)
			next := c.successor(old, 3*time.Second+30*sync)
			if got := next.Catalog().ElectionTimeout(); got < 5*sync {
				t.Errorf("with syncs of %s the election timeout is %s", sync, got)
			}

			c.stop(old.cfg.NodeID)
			c.slow(0, 1, 2, 3)
			c.write(6)
			<-time.After(slowVoteValidFor + time.Second)
			if got := next.Catalog().ElectionTimeout(); got != next.cfg.Timing.ElectionTimeout {
				t.Errorf("on fast disks the election timeout is still %s", got)
			}
		})
	}
}

// The candidate's own disk is fast, and the voter is a witness or has an older log.
func TestElectionWaitsForASlowVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, false)
		old := c.leader(fsm.CatalogGroup)
		c.slow(time.Second, old.cfg.NodeID%3+1)
		c.write(3)

		c.stop(old.cfg.NodeID)
		c.successor(old, 30*time.Second)
	})
}

func TestElectionThatHasAWinnerDoesNotDelayTheNext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, false)
		old := c.leader(fsm.CatalogGroup)
		next := c.nodes[old.cfg.NodeID%3+1]
		c.stall(3*time.Second, next.cfg.NodeID%3+1)
		if err := old.Catalog().Transfer(c.ctx(), next.cfg.NodeID, "a test"); err != nil {
			t.Fatal(err)
		}

		<-time.After(200 * time.Millisecond)
		if g := old.Catalog(); g.votedRecently(g.running.Load().stores, g.term()) {
			t.Error("a voter that knows the winner would still refuse a pre-vote")
		}

		<-time.After(4 * time.Second)
		if got := next.Catalog().ElectionTimeout(); got != next.cfg.Timing.ElectionTimeout {
			t.Errorf("after a stalled vote that the winner did not need, its election timeout is %s", got)
		}
	})
}

func TestElectionTakesOneTransactionOnEachSide(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, false)
		old := c.leader(fsm.CatalogGroup)
		if c.leader(1) == old { // only one group is to elect
			if err := old.Group(1).Transfer(c.ctx(), old.cfg.NodeID%3+1, "a test"); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
		}

		c.stop(old.cfg.NodeID)
		for _, m := range c.machines {
			m.syncs.Store(0)
		}

		c.successor(old, 3*time.Second)
		const newEntries = 2 // the new leader's own, and its barrier
		for id := range c.nodes {
			if got := c.machines[id].syncs.Load(); got > slowdisk.SyncsOfTransaction+newEntries {
				t.Errorf("node %d has synced %d times", id, got)
			}
		}
	})
}

func TestLeaderWithAStalledDiskStepsDownAndRecovers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, false)
		old := c.leader(fsm.CatalogGroup)
		c.stall(30*time.Second, old.cfg.NodeID)
		old.Catalog().Raft().Barrier(0)

		c.successor(old, 2*time.Second)
		if g := old.Catalog(); g.Leading.Get() != nil || g.HoldsLease() || !g.Stalled() {
			t.Error("the stalled node still serves")
		}
		c.write(1)

		<-time.After(30 * time.Second)
		if old.Err() != nil || old.Problem().Text != "" || old.Catalog().Stalled() {
			t.Errorf("after the stall: %v, %+v", old.Err(), old.Problem())
		}
		c.waitState(old.Catalog(), "a new topic", hasTopic(c.createTopic(old, "after"), "after"))
	})
}

func TestNothingMovesWithoutABetterMajority(t *testing.T) {
	t.Parallel()
	for _, stalled := range []int{2, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := newSickCluster(t, false)
			leader := c.leader(fsm.CatalogGroup)
			g, id := leader.Catalog(), leader.cfg.NodeID
			leading := g.Leading.Get()

			c.stall(30*time.Second, []int32{id, id%3 + 1, (id+1)%3 + 1}[:stalled]...)
			began := time.Now()
			if err := g.Raft().Barrier(0).Error(); err != nil || time.Since(began) > 31*time.Second {
				t.Errorf("%d disks stall: the write ends after %s with %v", stalled, time.Since(began), err)
			}

			<-time.After(5 * time.Second)
			if g.Leading.Get() != leading {
				t.Errorf("%d disks stall, and the leader has changed", stalled)
			}
		})
	}
}

func TestLeaderThatCannotReplicateStepsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, true)
		old := c.leader(fsm.CatalogGroup)
		c.machines[old.cfg.NodeID].losesEntries.Store(true)
		old.Catalog().Raft().Barrier(0)

		next := c.successor(old, 4*time.Second)
		c.write(1)
		<-time.After(10 * time.Second)
		if next.Catalog().Leading.Get() == nil {
			t.Error("its successor has lost the group again")
		}
	})
}

// The entries that a node has not seen committed during a long election say nothing of it as a leader.
func TestNewLeaderOnSlowDisksStays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, false)
		c.slow(time.Second, 1, 2, 3)
		c.write(6)

		for range 6 {
			old := c.leader(fsm.CatalogGroup)
			old.Catalog().Raft().Barrier(0)
			if err := old.Catalog().Transfer(c.ctx(), old.cfg.NodeID%3+1, "a test"); err != nil {
				t.Fatal(err)
			}

			term := c.successor(old, 20*time.Second).Catalog().term()
			if before := old.Catalog().transfers.timeoutNowTerm; term != before+1 {
				t.Errorf("one transfer leads from term %d to %d", before, term)
			}
		}
	})
}

// The followers are not told of anything, as when the same network loses the leader's note.
func TestDeposedLeaderSendsNoHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSickCluster(t, true)
		old := c.leader(fsm.CatalogGroup)
		g := old.Catalog()
		c.machines[old.cfg.NodeID].losesEntries.Store(true)
		g.Raft().Barrier(0)

		trans := g.running.Load().trans
		trans.Suspend(time.Minute)
		for g.raftLeads() {
			<-time.After(time.Millisecond)
		}
		trans.Resume()

		c.successor(old, 4*time.Second)
	})
}
