package raftnode

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/transport"
)

// A founder's raft.peers may lack the nodes that were added later. After the loss of its data_dir it cannot ask them, but they
// keep calling it.

// describe tells a peer what a node needs to judge an unlisted caller.
func (n *Node) describe(h *transport.Hello) {
	if h.Empty = !n.Member(); !h.Empty {
		h.Seed, h.Catalog, h.HasMajority = uint64(n.seed()), n.catalogVersion(), n.hasMajority()
	}
}

// meetUnlisted judges a caller for which this node has no address. A member of another cluster gets through, so that both
// sides compare their clusters, and so does one that may have joined in this node's absence. A node that missed a recovery gets
// through too, because only this node's Hello can tell it. Other nodes that were removed, or wait to be added, are refused.
func (n *Node) meetUnlisted(peer transport.Hello) bool {
	if !n.Member() {
		n.founding.noteUnlisted(peer)
		return false
	}

	if !peer.Empty && peer.Recovery < n.identity.Load().Recovery {
		return true
	}

	own := n.seed()
	return own != 0 && peer.Seed != 0 && fsm.TopicSeed(peer.Seed) != own || n.mayKnowNewerMembers(peer, peer.Catalog)
}

// noteUnlisted keeps this node from founding a cluster until the caller says that it has no state. An older build never does.
func (f *founding) noteUnlisted(peer transport.Hello) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if peer.Empty {
		delete(f.obstacles, peer.NodeID)
		return
	}
	f.obstacles[peer.NodeID] = obstacle{why: notVoting(fmt.Sprintf("node %d calls this node, and may have the state of a cluster, so no other is founded"+advice.Next+
		"add it to raft.peers, and restart this node. If its cluster is no longer wanted, stop it, and restart this node", peer.NodeID))}
}
