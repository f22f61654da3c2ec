package slowdisk

import "github.com/hashicorp/raft"

// Syncs of one write to each store.
const (
	SyncsOfAppend      = 1 // to raft-wal
	SyncsOfTransaction = 2 // of bbolt
	SyncsOfSnapshot    = 3 // its state, its description and their directory
)

// Stores wraps the stores of a Raft group. Each write of a log, a vote or a snapshot first calls the function with the number of
// syncs that it takes. No lock of a store is held meanwhile, which simulated time requires.
type Stores func(syncs int)

// Log wraps a log, which is in bbolt or else in raft-wal.
func (wait Stores) Log(s raft.LogStore, inBolt bool) raft.LogStore {
	if inBolt {
		return delayedLog{s, wait, SyncsOfTransaction}
	}
	return delayedLog{s, wait, SyncsOfAppend}
}

// Stable wraps the store of the term and the vote.
func (wait Stores) Stable(s raft.StableStore) raft.StableStore { return delayedStable{s, wait} }

// Snapshots wraps a store of snapshots.
func (wait Stores) Snapshots(s raft.SnapshotStore) raft.SnapshotStore {
	return delayedSnapshots{s, wait}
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
	s.wait(SyncsOfTransaction)
	return s.LogStore.DeleteRange(from, to)
}

type delayedStable struct {
	raft.StableStore
	wait func(syncs int)
}

// Set implements raft.StableStore.
func (s delayedStable) Set(key, value []byte) error {
	s.wait(SyncsOfTransaction)
	return s.StableStore.Set(key, value)
}

// SetUint64 implements raft.StableStore.
func (s delayedStable) SetUint64(key []byte, value uint64) error {
	s.wait(SyncsOfTransaction)
	return s.StableStore.SetUint64(key, value)
}

type delayedSnapshots struct {
	raft.SnapshotStore
	wait func(syncs int)
}

// Create implements raft.SnapshotStore.
func (s delayedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	s.wait(SyncsOfSnapshot)
	return s.SnapshotStore.Create(v, index, term, c, at, t)
}
