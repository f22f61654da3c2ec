package raftnode

import (
	"fmt"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

// checkRelease rejects a peer whose release is older than the previous one, for calls as well as for Raft. To such a peer this node
// is therefore down, and it never receives an entry that it cannot read. Every release logs the reason for a rejected handshake.
func (n *Node) checkRelease(peer transport.Hello) error {
	if supportsMinLevel(peer) {
		return nil
	}

	next := finding.Describe(finding.OldRelease).Next
	if n.FeatureLevel() >= fsm.MinServingLevel {
		next = fmt.Sprintf("start node %d with the release of the other nodes", peer.NodeID)
	}
	return finding.Mark(finding.OldRelease, fmt.Errorf("node %d has version %q, and node %d works only beside release 1.4.0 or later%s",
		peer.NodeID, peer.Version, n.cfg.NodeID, advice.Next+next))
}

// supportsMinLevel reports whether a peer is known to support fsm.MinServingLevel. Release 1.4.0 has that level, but does not send
// it. The version decides only in that case, because whoever builds the program can choose any version.
func supportsMinLevel(peer transport.Hello) bool {
	return peer.FeatureLevel >= fsm.MinServingLevel || strings.HasPrefix(peer.Version, "1.4.")
}
