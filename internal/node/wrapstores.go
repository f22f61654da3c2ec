package node

import "lockstep/internal/raft/raftnode"

// WrapStores gives a process the disk of a simulator. Call it before Open.
func WrapStores(p Process, w raftnode.StoreWrapper) {
	switch p := p.(type) {
	case *Node:
		p.raft.WrapStores(w)
	case *witness:
		p.raft.WrapStores(w)
	}
}
