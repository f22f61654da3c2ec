package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/raft/proposer"
)

// All nodes propose while the leader stops. Each proposal is in the catalog once, or its
// outcome was reported as unknown.
func TestProposalsSurviveTheLeader(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.start(1, 2, 3)
	c.waitReady()
	dead := c.leader(fsm.CatalogGroup)
	deadID := dead.cfg.NodeID
	ctx := c.ctx()

	const each = 40
	var wg sync.WaitGroup
	var mu sync.Mutex
	ids := make(map[string]uint64) // acknowledged topics
	half := make(chan struct{})
	var once sync.Once
	for id, n := range c.nodes {
		if id == deadID {
			continue
		}
		wg.Go(func() {
			for i := range each {
				if i == each/2 {
					once.Do(func() { close(half) })
				}
				name := fmt.Sprintf("t-%d-%d", id, i)
				r, err := n.Submit(ctx, fsm.CatalogGroup, fsm.Control(fsm.KindCreateTopic,
					fsm.CreateTopic{Name: name, Partitions: 1, Groups: 1}))
				switch {
				case errors.Is(err, proposer.ErrUnknownOutcome):
				case err != nil:
					t.Errorf("submit at node %d: %v", id, err)
				case r.Verdict != fsm.Done:
					t.Errorf("submit at node %d was proposed twice: %+v", id, r)
				default:
					mu.Lock()
					ids[name] = r.Topic
					mu.Unlock()
				}
			}
		})
	}
	<-half
	c.stop(deadID)
	wg.Wait()
	if len(ids) < each {
		t.Errorf("only %d of %d proposals were acknowledged", len(ids), 2*each)
	}
	c.start(deadID)
	for _, n := range c.nodes {
		for name, id := range ids {
			c.waitState(n.Catalog(), "acknowledged topic "+name, hasTopic(id, name))
		}
	}
}

// After Close a node proposes nothing and returns proposer.ErrStopped.
func TestSubmitAfterClose(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.start(1, 2)
	n := c.nodes[1]
	c.waitReady()
	c.stop(1)
	_, err := n.Submit(c.ctx(), fsm.CatalogGroup, fsm.Control(fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: 1}))
	if !errors.Is(err, proposer.ErrStopped) && !errors.Is(err, proposer.ErrNotLeader) {
		t.Fatalf("after Close: %v", err)
	}
	if n.Catalog().Leading.Get() != nil {
		t.Error("a closed node still leads")
	}
	// One node of three has no leader, so the call ends with its context.
	ctx, cancel := context.WithTimeout(c.ctx(), 100*time.Millisecond)
	defer cancel()
	_, err = c.nodes[2].Submit(ctx, fsm.CatalogGroup, fsm.Control(fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: 1}))
	if !errors.Is(err, proposer.ErrNotLeader) && !errors.Is(err, proposer.ErrUnknownOutcome) {
		t.Fatalf("without a majority: %v", err)
	}
}

// Leadership goes to the named node, and every node knows the reason.
func TestTransferNamesTheReason(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.start(1, 2, 3)
	c.waitReady()
	from := c.leader(1)
	to := from.cfg.NodeID%3 + 1
	ctx := c.ctx()
	// The target needs the whole log; otherwise the transfer fails.
	if err := from.Group(1).Transfer(ctx, to, "a test wants it"); err != nil {
		t.Fatal(err)
	}
	g := c.nodes[to].Group(1)
	for {
		l, changed := g.Leading.Changed()
		if l != nil {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatal("the target does not lead")
		}
	}
	other := c.nodes[6-from.cfg.NodeID-to].Group(1)
	for _, h := range []*Group{from.Group(1), other} {
		c.eventually("the new leader is known", func() (bool, string) { return h.Leader.Get() == to, fmt.Sprint(h.Leader.Get()) })
		c.eventually("the reason is known", func() (bool, string) {
			changes := h.n.LeaderChanges()
			return slices.ContainsFunc(changes, func(l LeaderChange) bool {
				return l.Group == 1 && l.To == to && strings.Contains(l.Why, "a test wants it") && !l.Unplanned
			}), fmt.Sprint(changes)
		})
		if why, unplanned := h.changeReason(false, from.cfg.NodeID, to, 0); strings.Contains(why, "a test wants it") || !unplanned {
			t.Error("the note explains a second change")
		}
	}
	if from.Group(1).Leading.Get() != nil {
		t.Error("the old leader still leads")
	}
	// The old leader was not missed while it led, although it last followed long ago.
	if begin, lost := time.Now(), g.lostSince(g.Raft(), to); lost.Before(begin) {
		t.Errorf("the leader was lost %s before it was there", begin.Sub(lost))
	}
}

// If a leader's write fails, it no longer leads, the others elect, and it stops cleanly.
func TestLeaderWithBrokenDiskStepsDown(t *testing.T) { testBrokenLeader(t, false) }

// The same holds if the write hangs, although Raft goes on sending heartbeats.
func TestLeaderWithHangingDiskStepsDown(t *testing.T) { testBrokenLeader(t, true) }

func testBrokenLeader(t *testing.T, hang bool) {
	t.Parallel()
	var mu sync.Mutex
	broken := make(map[int32]*brokenStore) // of group 0, by node
	c := newTestCluster(t, 3, func(cfg *Config) { cfg.Timing.StoreTimeout = 2 * time.Second })
	for id := range c.peers {
		c.startHooked(id, testHooks{log: func(group uint32, inner raft.LogStore) raft.LogStore {
			s := &brokenStore{LogStore: inner, hang: make(chan struct{})}
			if group == 0 {
				mu.Lock()
				broken[id] = s
				mu.Unlock()
			}
			return s
		}})
	}
	c.waitReady()
	sick := c.leader(fsm.CatalogGroup)
	id := sick.cfg.NodeID
	mu.Lock()
	store := broken[id]
	mu.Unlock()
	if hang {
		store.hung.Store(true)
		defer close(store.hang)
	} else {
		eio := errors.New("input/output error")
		store.fail.Store(&eio)
	}
	acked := make(chan error, 1)
	sick.Catalog().Propose(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "lost", Partitions: 1, Groups: 1}),
		func(_ fsm.Result, err error) { acked <- err })
	select {
	case <-sick.Failed():
	case <-c.ctx().Done():
		t.Fatal("the node does not say that its disk failed")
	}
	for _, g := range sick.Groups() {
		c.eventually("the node leads nothing", func() (bool, string) { return g.Leading.Get() == nil, "leading" })
	}
	delete(c.nodes, id)
	next := c.leader(fsm.CatalogGroup)
	c.createTopic(next, "kept")
	begun := time.Now()
	if err := sick.Close(); (err == nil) == hang {
		t.Errorf("close: %v", err)
	}
	if took := time.Since(begun); took > stopTimeout+2*time.Second {
		t.Errorf("close took %s", took)
	}
	if err := <-acked; err == nil {
		t.Error("a command whose write failed was acknowledged")
	}
}

// Close stops a node at any point of entering: while it asks, enters or starts its groups.
func TestCloseWhileJoining(t *testing.T) {
	t.Parallel()
	for i := range 4 {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Timing.JoinGrace = time.Millisecond })
		c.start(1, 2)
		// at some point between the first request and the start of the last group
		select {
		case <-time.After(time.Duration(i) * 25 * time.Millisecond):
		case <-c.ctx().Done():
		}
		n := c.nodes[1]
		c.stop(1)
		for _, g := range n.groups {
			if r := g.Raft(); r != nil && r.State() != raft.Shutdown {
				t.Fatalf("after Close a group of the node is %s", r.State())
			}
		}
	}
}

// A barrier of one term does not start a leadership in another.
func TestBarrierCountsForItsTerm(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.start(1, 2, 3)
	c.waitReady()
	g := c.leader(0).Catalog()
	l := g.Leading.Get()
	if l == nil || l.Term != g.Raft().CurrentTerm() {
		t.Fatalf("leadership %+v in term %d", l, g.Raft().CurrentTerm())
	}
	ctx, cancel := context.WithCancel(c.ctx())
	cancel()
	g.setLeading(nil)
	g.startLeading(ctx) // its term ends before the barrier is applied
	if got := g.Leading.Get(); got != nil {
		t.Fatalf("a lost leadership was set: %+v", got)
	}
	g.startLeading(c.ctx())
	if got := g.Leading.Get(); got == nil || got.Term != l.Term {
		t.Fatalf("the leadership of this term was not set: %+v", got)
	}
	g.stopLeading()
	g.startLeading(c.ctx())
	if g.Leading.Get() != nil {
		t.Fatal("a failed node leads")
	}
}

// An announced leader counts only while Raft knows none, because the announcement may be older.
// Otherwise clients of a node that joins a group during a transfer might never see the leader.
func TestRaftOverridesAnnouncedLeader(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.start(1, 2, 3)
	lead := c.leader(1)
	var other *Node
	for id, n := range c.nodes {
		if n != lead && other == nil {
			other = c.nodes[id]
		}
	}
	g := other.Group(1)
	leads := func(what string, want int32) {
		t.Helper()
		c.eventually(what, func() (bool, string) { return g.Leader.Get() == want, fmt.Sprint(g.Leader.Get()) })
	}
	leads("Raft's leader", lead.cfg.NodeID)
	g.NoteAnnouncedLeader(other.cfg.NodeID)
	if got := g.Leader.Get(); got != lead.cfg.NodeID {
		t.Errorf("hearsay makes node %d the leader, Raft knows node %d", got, lead.cfg.NodeID)
	}
	c.stop(1, 2, 3)
	g = newGroup(other, 1) // without Raft
	for _, id := range []int32{2, 3, 0} {
		g.NoteAnnouncedLeader(id)
		if g.Leader.Get() != id {
			t.Errorf("of a group without Raft the leader is %d, heard was %d", g.Leader.Get(), id)
		}
	}
}

// A command that would stop the nodes never reaches the log, whichever node it comes from.
func TestHarmfulCommandsAreRefused(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.start(1, 2, 3)
	c.waitReady()
	unreadable := consumers.BeginGeneration{Number: 1, Roster: consumers.Roster{Members: []consumers.GroupMember{{RebalanceMs: -1}}}}
	for id, n := range c.nodes {
		if r, err := n.Submit(c.ctx(), fsm.CatalogGroup, fsm.Binary(&unreadable)); err != nil || r.Verdict != fsm.Rejected {
			t.Fatalf("from node %d: %+v, %v", id, r, err)
		}
	}
	huge := fsm.CommitCommand([]consumers.OffsetCommit{{Group: string(make([]byte, maxCommandBytes))}})
	for id, n := range c.nodes {
		if r, err := n.Submit(c.ctx(), fsm.CatalogGroup, huge); err != nil || r.Verdict != fsm.Rejected {
			t.Fatalf("a huge command from node %d: %+v, %v", id, r, err)
		}
	}
}

// A node that was suspended loses its leader, and finds it again in the same term.
func TestLeaderOfTheSameTermIsNoChange(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	c.start(1)
	c.waitReady()
	g := c.leader(fsm.CatalogGroup).Catalog()
	c.eventually("the first leader is noted", func() (bool, string) { return g.Leader.Get() == 1, "" })

	for termsAgo, want := range []int{0, 1} {
		before := g.counts.changes.Load()
		g.noteLeader(g.Raft(), &leaderHistory{last: 1, term: g.Raft().CurrentTerm() - uint64(termsAgo), lostAt: time.Now()}, 1)
		if got := int(g.counts.changes.Load() - before); got != want {
			t.Errorf("the leader of %d terms ago counts as %d changes", termsAgo, got)
		}
	}
}
