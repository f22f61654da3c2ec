package raftnode

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/mutant"
	"lockstep/internal/testkit/raftcheck"
	"lockstep/internal/testkit/raftwire"
)

const simGroups = 2

// simGroup is what the simulator keeps for each Raft group.
type simGroup struct {
	checker      *raftcheck.Checker
	transferring atomic.Bool // see transfer
	digests      sync.Map    // of the state, by index
}

// simReplica shows the checker what one node stores and applies of one group, and lets triggers stall its writes.
type simReplica struct {
	m *simMachine
	g *Group
}

func (r simReplica) checker() *raftcheck.Checker { return r.m.w.groups[r.g.ID].checker }

// observeStores adds the hooks that call a simReplica.
func (m *simMachine) observeStores(n *Node) {
	hooks := n.hooks
	n.hooks.log = func(group uint32, s raft.LogStore) raft.LogStore {
		if hooks.log != nil {
			s = hooks.log(group, s)
		}
		m.logs[group].Set(s)
		return observedLog{s, simReplica{m, n.Group(group)}}
	}
	n.hooks.stable = func(group uint32, s raft.StableStore) raft.StableStore {
		return observedStable{hooks.stable(group, s), simReplica{m, n.Group(group)}}
	}
	n.hooks.snaps = func(group uint32, s raft.SnapshotStore) raft.SnapshotStore {
		return observedSnapshots{hooks.snaps(group, s), simReplica{m, n.Group(group)}}
	}
}

// position returns the entry that the log has at an index, or the zero value. Up to a snapshot's index the log says nothing: it
// may still have the entries that a leader's snapshot has replaced.
func (r simReplica) position(index uint64) raftwire.Position {
	i := r.g.running.Load()
	if i == nil {
		return raftwire.Position{}
	}

	l := i.stores.logs.Cached(index)
	if l == nil {
		l = new(raft.Log)
		disk := guardedLog{LogStore: r.m.logs[r.g.ID].Get()} // the node's own may hold a lock while it calls the hooks
		if index == 0 || i.stores.disk.closed.Load() || disk.read(index, l) != nil {
			return raftwire.Position{}
		}
	}
	if index <= r.m.snapshots[r.g.ID].Load() {
		return raftwire.Position{}
	}
	return raftwire.Position{Index: l.Index, Term: l.Term}
}

// noteApplied tells the checker of the last entry that Raft has given to the state machine. That stands for all before it.
func (r simReplica) noteApplied() {
	if r.g.Raft() == nil {
		return
	}
	if last := r.position(r.g.Raft().AppliedIndex()); last.Index > 0 {
		r.checker().Applied(r.m.id, last, r.g.term())
	}
}

// simWritesMayWait is false for a mutant that holds a mutex during writes. A wait under it would stop the simulated clock.
func simWritesMayWait() bool { return !mutant.On("count-unwritten-leader") }

// compareDigests stands for the comparison that whole nodes make of their states.
func (r simReplica) compareDigests() {
	for _, s := range r.g.machine.trust.digests.Samples() {
		if first, _ := r.m.w.groups[r.g.ID].digests.LoadOrStore(s.Index, s.Digest); first != s.Digest {
			r.m.w.faultf("Divergence: group %d: at index %d the state of node %d differs from that of another node", r.g.ID, s.Index, r.m.id)
		}
	}
}

// beforeWrite stalls this one write if a trigger says so.
func (r simReplica) beforeWrite(kind string) {
	o := simOccasion{kind: kind, group: r.g.ID, sender: r.m.id, receiver: r.m.id}
	t := r.m.w.wire.match(o)
	if t == nil {
		return
	}

	t.fire(o)
	if !simWritesMayWait() {
		return
	}
	ctx, cancel := context.WithTimeout(r.m.w.disturbed, t.Delay+time.Nanosecond) // the faults begin before the write does
	defer cancel()
	r.m.pace.Hold(ctx)
}

type observedLog struct {
	raft.LogStore
	r simReplica
}

func (s observedLog) StoreLogs(logs []*raft.Log) error {
	kind, entries := simWriteEntries, make([]raftwire.Entry, len(logs))
	for i, l := range logs {
		entries[i] = raftwire.EntryOf(l)
		switch l.Type {
		case raft.LogNoop:
			kind = simWriteFirstEntry
		case raft.LogConfiguration:
			kind = simWriteConfiguration
		}
	}

	s.r.checker().Stored(s.r.m.id, s.r.position(logs[0].Index-1), entries)
	s.r.beforeWrite(kind)
	return s.LogStore.StoreLogs(logs)
}

func (s observedLog) DeleteRange(from, to uint64) error {
	s.r.noteApplied() // an entry that should never have been applied may be among them
	if s.r.g.raftLeads() {
		s.r.checker().DeletedAsLeader(s.r.m.id, to, s.r.g.Raft().AppliedIndex())
	}

	s.r.beforeWrite(simWriteDeletion)
	return s.LogStore.DeleteRange(from, to)
}

type observedStable struct {
	raft.StableStore
	r simReplica
}

func (s observedStable) Set(key, value []byte) error {
	s.r.beforeWrite(simWriteVote)
	return s.StableStore.Set(key, value)
}

func (s observedStable) SetUint64(key []byte, value uint64) error {
	s.r.beforeWrite(simWriteVote)
	return s.StableStore.SetUint64(key, value)
}

type observedSnapshots struct {
	raft.SnapshotStore
	r simReplica
}

func (s observedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	s.r.noteApplied()
	if current := s.r.g.term(); current > 0 {
		s.r.checker().Applied(s.r.m.id, raftwire.Position{Index: index, Term: term}, current)
	}
	newest := &s.r.m.snapshots[s.r.g.ID]
	for old := newest.Load(); old < index && !newest.CompareAndSwap(old, index); {
		old = newest.Load()
	}

	s.r.beforeWrite(simWriteSnapshot)
	return s.SnapshotStore.Create(v, index, term, c, at, t)
}

// noteStart checks the terms of a node that has just started.
func (w *simWorld) noteStart(n *Node) {
	for _, g := range n.groups {
		if g.Raft() != nil {
			w.groups[g.ID].checker.Started(raftwire.Server{Node: n.cfg.NodeID, Incarnation: n.Incarnation()}, g.term())
		}
	}
}

// observe looks at every running node, much more often than a read lease lasts.
func (w *simWorld) observe(ctx context.Context) {
	for watch.Pause(ctx, 10*time.Millisecond) {
		for _, m := range w.machines {
			if n := m.running(); n != nil {
				m.observe(n)
			}
		}
	}
}

func (m *simMachine) observe(n *Node) {
	if n.Catalog().Raft() != nil && m.server.Get() == "" {
		m.server.Set(string(n.serverID()))
	}
	for _, g := range n.groups {
		r := simReplica{m, g}
		r.noteApplied()
		if d := g.Divergence(); d != nil {
			m.w.faultf("Divergence: group %d: node %d suspends the group: %s", g.ID, m.id, d.Reason)
		}
		if l := g.Leading.Get(); l != nil && g.HoldsLease() && g.Leading.Get() == l {
			r.checker().ReadUnderLease(m.id, l.Term)
		}
	}
	m.checkEndOfLog(n)
}

// checkEndOfLog is the client's view of a read under a lease: the node must not report an end before an acknowledged record.
func (m *simMachine) checkEndOfLog(n *Node) {
	g := n.Group(1)
	l := g.Leading.Get()
	if l == nil {
		return
	}

	end := n.loadEnd()
	m.w.mu.Lock()
	_, later := m.w.acked[end]
	m.w.mu.Unlock()
	if later && n.loadEnd() == end && g.HoldsLease() && g.Leading.Get() == l {
		m.w.faultf("%s: node %d holds the read lease of term %d, and lacks a record that is acknowledged", raftcheck.FreshReads, m.id, l.Term)
	}
}
