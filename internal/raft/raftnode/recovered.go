package raftnode

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"lockstep/internal/raft/raftnode/recovery"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Findings reports the peers from which lockstep recover has separated this node.
func (n *Node) Findings() []finding.Finding { return n.rejectedPeers.recovered.Findings() }

// patience is the grace period in which a cluster without a leader still counts as running.
func (n *Node) leaderlessGrace() time.Duration { return 10 * n.cfg.Timing.ElectionTimeout }

// hasMajority reports whether this node has been in contact with a majority recently.
func (n *Node) hasMajority() bool {
	return n.rejectedPeers.recovered.CountsAsRunning(n.leaderlessGrace()) || slices.ContainsFunc(n.groups, func(g *Group) bool {
		r := g.Raft()
		return r != nil && (g.Leading.Get() != nil || time.Since(r.LastContact()) < n.leaderlessGrace())
	})
}

// handleRecoveredPeer handles a member that lockstep recover has turned into a separate cluster. This node stops unless its own
// cluster still has a majority, because together with other old nodes it could cause a split brain. See package recovery.
func (n *Node) handleRecoveredPeer(ctx context.Context, peer *recovery.Error) {
	_, id := n.Catalog().Raft().LeaderWithID()
	n.rejectedPeers.recovered.NoteRecoveredSeen(id != "" && transport.NodeOf(id) != peer.Node, n.leaderlessGrace())
	if n.hasMajority() {
		n.rejectedPeers.recovered.NoteRecoveredMember(peer.Node)
		return
	}
	if _, majority := n.lookForMajority(ctx); !majority && ctx.Err() == nil {
		n.fail(peer.Stop())
	}
}

// checkNotSuperseded returns an error if the cluster was recovered without this node. A member must call it before it starts its
// groups. Once old nodes have elected a leader, they are a running majority, and a single recovered node can no longer stop them.
func (n *Node) checkNotSuperseded(ctx context.Context) error {
	if recovered, majority := n.lookForMajority(ctx); recovered != nil && !majority {
		return recovered.Stop()
	}
	return nil
}

// lookForMajority asks the other members, for at most askTimeout, whether any of them is in contact with a majority of this node's
// cluster. If one of the members turns out to have been recovered, recovered is the error of its handshake.
func (n *Node) lookForMajority(ctx context.Context) (recovered *recovery.Error, majority bool) {
	ctx, found := context.WithTimeout(ctx, askTimeout)
	defer found()

	own := n.identity.Load().Recovery
	hasMajority, errs := peercall.AskAll(Without(n.Peers(), n.cfg.NodeID), func(id int32) (bool, error) {
		a, err := n.ask(ctx, id, false)
		has := err == nil && a.HasMajority && a.Recovery == own && n.checkIdentity(id, a.Incarnation) == nil
		if has {
			found()
		}
		return has, err
	})
	recovered, _ = errors.AsType[*recovery.Error](errors.Join(slices.Collect(maps.Values(errs))...))
	return recovered, slices.Contains(slices.Collect(maps.Values(hasMajority)), true)
}
