package raftnode

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

// heldRaft lets a leader's main loop wait before each write.
type heldRaft struct {
	*groupTransport
	wait func() time.Duration
}

func (h heldRaft) SendAhead(entries []*raft.Log, commit uint64) {
	<-time.After(h.wait())
	h.groupTransport.SendAhead(entries, commit)
}

const testStall = 2 * time.Second

func newHeldCluster(t *testing.T, size int, wait func() time.Duration) *testCluster {
	c := newTestCluster(t, size, func(cfg *Config) { cfg.Timing.StoreTimeout = 0 })
	for id := range c.peers {
		c.startHooked(id, testHooks{trans: func(_ uint32, inner raftTransport) raftTransport {
			return heldRaft{inner.(*groupTransport), wait}
		}})
	}
	c.waitReady()
	return c
}

// A leader alone has no successor, and goes on afterwards.
func TestStalledLeaderStepsDown(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 1} {
		synctest.Test(t, func(t *testing.T) {
			var once atomic.Int64
			c := newHeldCluster(t, size, func() time.Duration { return time.Duration(once.Swap(0)) })
			old := c.leader(1)
			once.Store(int64(4 * testStall))
			old.Group(1).Raft().Barrier(0)
			<-time.After(3 * testStall)
			if got := old.Problem(); got.Kind != finding.StandsStill || !strings.Contains(got.Text, "Raft group 1 has stood still") {
				t.Errorf("its problem is %q", got)
			}
			for _, n := range c.nodes {
				if leader := n.Group(1).Leader.Get(); n != old && (leader == 0 || leader == old.cfg.NodeID || old.Group(1).HoldsLease()) {
					t.Errorf("node %d follows node %d, and node %d is stalled", n.cfg.NodeID, leader, old.cfg.NodeID)
				}
			}
			<-time.After(2 * testStall)
			if got := old.Problem().Text; got != "" {
				t.Errorf("it moves again, and its problem is %q", got)
			}
			c.waitState(old.Catalog(), "a new topic", hasTopic(c.createTopic(old, "after"), "after"))
			if err := c.leader(1).Group(1).VerifyLeader(c.ctx()); err != nil {
				t.Error(err)
			}
		})
	}
}

// Raft's main loop waits when 128 batches of entries are queued for the state machine, as in the replay at a start.
func TestBusyStateMachineIsNoStall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var once atomic.Int64
		c := newHeldCluster(t, 1, func() time.Duration { return time.Duration(once.Swap(0)) })
		g := c.leader(1).Group(1)
		slowly := func(int) { <-time.After(stallCheckInterval * 9 / 10) }
		g.machine.changes.onGrowth.Store(&slowly)
		defer g.machine.changes.onGrowth.Store(nil)
		entry := fsm.EncodeEntry(0, []fsm.Command{fsm.Control(fsm.KindExpireProducers, fsm.ExpireProducers{})})

		// The entries that arrive during a slow write form full batches, of which each takes longer than stallThreshold.
		once.Store(int64(time.Millisecond))
		for range 150 * g.n.cfg.Appends.Entries {
			go g.Raft().Apply(entry, 0)
		}

		for range 3 * stallThreshold / stallCheckInterval {
			<-time.After(stallCheckInterval)
			if g.Stalled() {
				t.Fatalf("the group is stalled, and has applied entry %d", g.machine.applied.Get())
			}
		}
		if g.Raft().AppliedIndex() >= g.Raft().CommitIndex() {
			t.Error("the main loop does not wait for the state machine")
		}
	})
}

// lateReader gives nothing before a time.
type lateReader struct {
	io.Reader
	from time.Time
}

func (r lateReader) Read(b []byte) (int, error) {
	<-time.After(time.Until(r.from))
	return r.Reader.Read(b)
}

func TestFollowerThatReceivesASnapshotIsNotStalled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newHeldCluster(t, 3, func() time.Duration { return 0 })
		leader := c.leader(1)
		to := leader.cfg.NodeID%3 + 1
		g, follower := leader.Group(1), c.nodes[to].Group(1)
		server := g.Raft().GetConfiguration().Configuration().Servers
		at := server[slices.IndexFunc(server, func(s raft.Server) bool { return transport.NodeOf(s.ID) == to })]
		// It has an unknown version, so Raft reads it and keeps nothing.
		first := make([]byte, 1<<20)
		args := &raft.InstallSnapshotRequest{ProtocolVersion: raft.ProtocolVersionMax, SnapshotVersion: raft.SnapshotVersionMax + 1,
			Term: g.term(), LastLogIndex: 1 << 20, LastLogTerm: g.term(), Size: int64(len(first)) + 1}
		body := io.MultiReader(bytes.NewReader(first), lateReader{strings.NewReader("x"), time.Now().Add(2 * testStall)})
		sent := make(chan error)
		go func() {
			sent <- g.running.Load().trans.InstallSnapshot(at.ID, at.Address, args, new(raft.InstallSnapshotResponse), body)
		}()
		<-time.After(3 * testStall / 2)
		if !follower.running.Load().trans.ReceivesSnapshot() || follower.Stalled() {
			t.Errorf("stalled: %t", follower.Stalled())
		}
		if err := <-sent; err == nil || !strings.Contains(err.Error(), "unsupported snapshot version") {
			t.Errorf("the snapshot was not read to its end: %v", err)
		}
	})
}
