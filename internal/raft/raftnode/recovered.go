package raftnode

import (
	"context"
	"slices"
	"time"

	"lockstep/internal/raft/raftnode/recovery"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

// Findings returns status warnings about rejected peers on which lockstep recover was run.
func (n *Node) Findings() []finding.Finding { return n.rejectedPeers.recovered.Findings() }

// patience is the grace period in which a cluster without a leader still counts as running.
func (n *Node) patience() time.Duration { return 10 * n.cfg.Timing.ElectionTimeout }

// hasMajority reports whether this node has been in contact with a majority lately.
func (n *Node) hasMajority() bool {
	return n.rejectedPeers.recovered.Outvoted(n.patience()) || slices.ContainsFunc(n.groups, func(g *Group) bool {
		r := g.Raft()
		return r != nil && (g.Leading.Get() != nil || time.Since(r.LastContact()) < n.patience())
	})
}

// meetRecovered handles a member that lockstep recover has made a cluster of its own. This node stops unless its own cluster
// still has a majority, because with other old nodes it could cause a split brain. See package recovery.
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
