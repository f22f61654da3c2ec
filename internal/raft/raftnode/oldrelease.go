package raftnode

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

// checkRelease rejects a peer whose release is older than the previous one, for calls as well as for Raft. To such a peer this node
// is therefore down, and it never receives an entry that it cannot read. Every release logs the reason for a rejected handshake.
func (n *Node) checkRelease(peer transport.Hello) error {
	if peer.FeatureLevel >= fsm.MinServingLevel {
		return nil
	}

	next := finding.Describe(finding.OldRelease).Next
	if n.FeatureLevel() >= fsm.MinServingLevel {
		next = fmt.Sprintf("start node %d with the release of the other nodes", peer.NodeID)
	}
	return finding.Mark(finding.OldRelease, fmt.Errorf("node %d has version %q, and node %d works only beside release 1.5.0 or later%s",
		peer.NodeID, peer.Version, n.cfg.NodeID, advice.Next+next))
}
