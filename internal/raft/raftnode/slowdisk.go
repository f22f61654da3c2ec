package raftnode

import "github.com/hashicorp/raft"

// Syncs of one write to each store.
const (
	syncsOfAppend      = 1 // to raft-wal
	syncsOfTransaction = 2 // of bbolt
	syncsOfSnapshot    = 3 // its state, its description and their directory
)

// DelayWrites makes each write of log, vote or snapshot call wait first, with the number of syncs that it takes. It is for tests
// in simulated time, so no lock of a store is held meanwhile. Call it before Open.
func (n *Node) DelayWrites(wait func(syncs int)) {
	appendSyncs := syncsOfAppend
	if n.cfg.LogStore == StoreBoltDB {
		appendSyncs = syncsOfTransaction
	}

	n.hooks.log = around(n.hooks.log, func(s raft.LogStore) raft.LogStore { return delayedLog{s, wait, appendSyncs} })
	n.hooks.stable = around(n.hooks.stable, func(s raft.StableStore) raft.StableStore { return delayedStable{s, wait} })
	n.hooks.snaps = around(n.hooks.snaps, func(s raft.SnapshotStore) raft.SnapshotStore { return delayedSnapshots{s, wait} })
}

// around returns a hook that wraps the result of another, which may be nil.
func around[S any](hook func(uint32, S) S, wrap func(S) S) func(uint32, S) S {
	return func(group uint32, s S) S {
		if hook != nil {
			s = hook(group, s)
		}
		return wrap(s)
	}
}

type delayedLog struct {
	raft.LogStore
	wait        func(syncs int)
	appendSyncs int
}

// StoreLogs implements raft.LogStore.
func (s delayedLog) StoreLogs(entries []*raft.Log) error {
	s.wait(s.appendSyncs)
	return s.LogStore.StoreLogs(entries)
}

// DeleteRange implements raft.LogStore.
func (s delayedLog) DeleteRange(from, to uint64) error {
	s.wait(syncsOfTransaction)
	return s.LogStore.DeleteRange(from, to)
}

type delayedStable struct {
	raft.StableStore
	wait func(syncs int)
}

// Set implements raft.StableStore.
func (s delayedStable) Set(key, value []byte) error {
	s.wait(syncsOfTransaction)
	return s.StableStore.Set(key, value)
}

// SetUint64 implements raft.StableStore.
func (s delayedStable) SetUint64(key []byte, value uint64) error {
	s.wait(syncsOfTransaction)
	return s.StableStore.SetUint64(key, value)
}

type delayedSnapshots struct {
	raft.SnapshotStore
	wait func(syncs int)
}

// Create implements raft.SnapshotStore.
func (s delayedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	s.wait(syncsOfSnapshot)
	return s.SnapshotStore.Create(v, index, term, c, at, t)
}
