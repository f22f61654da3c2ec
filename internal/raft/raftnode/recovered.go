package raftnode

import (
	"context"
	"slices"
	"time"

	"lockstep/internal/raft/raftnode/recovery"
	"lockstep/transport"
)

// Findings names the recovered nodes that this node refuses.
func (n *Node) Findings() (problems, warnings []string) { return n.rejectedPeers.recovered.Findings() }

// patience is how long a cluster without a leader still counts as running.
func (n *Node) patience() time.Duration { return 10 * n.cfg.Timing.ElectionTimeout }

// hasMajority reports whether this node has been in contact with a majority lately.
func (n *Node) hasMajority() bool {
	return n.rejectedPeers.recovered.Outvoted(n.patience()) || slices.ContainsFunc(n.groups, func(g *Group) bool {
		r := g.Raft()
		return r != nil && (g.Leading.Get() != nil || time.Since(r.LastContact()) < n.patience())
	})
}

// meetRecovered handles a peer at a member's address that was recovered (lockstep recover). This node stops
// unless its own cluster runs: with other old nodes it could form a second majority. See package recovery.
func (n *Node) meetRecovered(ctx context.Context, peer *recovery.Error) {
	_, id := n.Catalog().Raft().LeaderWithID()
	n.rejectedPeers.recovered.Outvote(id != "" && transport.NodeOf(id) != peer.Node, n.patience())
	if n.hasMajority() {
		return
	}
	for id, a := range n.askAll(ctx, false) {
		if a.HasMajority && a.Recovery == peer.Own && n.checkIdentity(id, a.Incarnation) == nil {
			return
		}
	}
	if ctx.Err() == nil {
		n.fail(peer.Stop())
	}
}
