package raftnode

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/transport"
)

// The raft.peers of a bootstrap node may not list the members that were added later. If that node loses its data_dir, it cannot ask
// those members whether a cluster exists. They keep calling it, however, and their calls block a new bootstrap.

// describe adds to this node's Hello the values that a peer needs if this node is not in its raft.peers.
func (n *Node) describe(h *transport.Hello) {
	h.Empty = !n.Member()
	if !h.Empty {
		h.Seed = uint64(n.seed())
		h.Catalog = n.catalogVersion()
		h.HasMajority = n.hasMajority()
	}
}

// admitUnlisted decides whether to admit a caller for which this node has no address. It admits a member of another cluster, so that
// both sides can detect the split brain. It admits a member that may have joined while this node was down. It also admits a node
// that has missed a recovery, which can learn of the recovery only from this node's Hello. It refuses all other callers, such as
// nodes that were removed or have not been added yet.
func (n *Node) admitUnlisted(peer transport.Hello) bool {
	if !n.Member() {
		n.bootstrap.noteUnlisted(peer)
		return false
	}

	if !peer.Empty && peer.Recovery < n.identity.Load().Recovery {
		return true
	}

	own := n.seed()
	return own != 0 && peer.Seed != 0 && fsm.TopicSeed(peer.Seed) != own || n.mayKnowNewerMembers(peer, peer.Catalog)
}

// noteUnlisted blocks the bootstrap until the caller reports that it has no state.
func (f *bootstrapState) noteUnlisted(peer transport.Hello) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if peer.Empty {
		delete(f.blockers, peer.NodeID)
		return
	}
	f.blockers[peer.NodeID] = bootstrapBlocker{why: notVoting(fmt.Sprintf("node %d calls this node, and may have the state of a cluster, so this node will not bootstrap a new one"+advice.Next+
		"add it to raft.peers, and restart this node. If its cluster is no longer wanted, stop it, and restart this node", peer.NodeID))}
}
