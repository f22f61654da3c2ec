package raftnode

import "github.com/hashicorp/raft"

// StoreWrapper lets a simulator put its own disk in front of the stores of each Raft group.
type StoreWrapper interface {
	Log(s raft.LogStore, inBolt bool) raft.LogStore
	Stable(raft.StableStore) raft.StableStore
	Snapshots(raft.SnapshotStore) raft.SnapshotStore
}

// WrapStores is for tests. Call it before Open.
func (n *Node) WrapStores(w StoreWrapper) {
	n.hooks.log = around(n.hooks.log, func(s raft.LogStore) raft.LogStore { return w.Log(s, n.cfg.LogStore == StoreBoltDB) })
	n.hooks.stable = around(n.hooks.stable, w.Stable)
	n.hooks.snaps = around(n.hooks.snaps, w.Snapshots)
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
