package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"lockstep/internal/raftnode/recovery"
	"lockstep/internal/watch"
	"lockstep/transport"
)

// Raft notices a dead leader only because heartbeats stop. The death of a process is visible at
// once: its connections end, and its port refuses new ones. So each node keeps a call open to
// every peer. When a leader's process is dead, the followers elect as soon as its lease has
// ended. The heartbeat timeout can therefore be long enough for a busy machine.
//
// A false alarm does no harm: nodes that still hear the leader refuse the pre-vote.

const (
	// electionStagger separates the followers' attempts. The next follower still trusts the
	// leader and refuses the first attempt; then it stands itself, and the first one votes for
	// it.
	electionStagger = 100 * time.Millisecond
	// hasteTimeout is when a group returns to its normal timeouts, even without a new leader.
	hasteTimeout = 5 * time.Second
	// watchRetry is the pause before a failed watch is repeated.
	watchRetry = 250 * time.Millisecond
	// watchAccepted is how long a watch must stay open to show that the peer does not claim
	// that this node was removed.
	watchAccepted = time.Second
	// refuseTries and refusePause limit how often portClosed asks.
	refuseTries = 10
	refusePause = 10 * time.Millisecond
)

// handleWatch answers transport.MethodWatch when the caller gives up or this node stops. A
// removed node gets an error at once.
func (n *Node) handleWatch(ctx context.Context, from transport.Hello, _ []byte) ([]byte, error) {
	if why := n.removalReason(from.NodeID, from.Incarnation); why != "" {
		return nil, errors.New(why)
	}
	select {
	case <-ctx.Done():
	case <-n.life.ctx.Done():
	}
	return nil, nil
}

// watchPeer keeps a call open to a peer, to notice the death of its process.
func (n *Node) watchPeer(ctx context.Context, peer int32) {
	defer n.noteRemovalClaim(peer, nil) // a removed peer's claim does not count
	for ctx.Err() == nil {
		held := time.AfterFunc(watchAccepted, func() { n.noteRemovalClaim(peer, nil) })
		_, err := n.transport.Call(ctx, peer, transport.MethodWatch, nil)
		held.Stop()
		var refusal *transport.RemoteError
		if errors.As(err, &refusal) {
			n.noteRemovalClaim(peer, refusal)
		}
		if recovered, ok := errors.AsType[*recovery.Error](err); ok {
			n.meetRecovered(ctx, recovered)
		}
		if errors.Is(err, transport.ErrConnLost) && n.portClosed(ctx, peer) {
			n.notePeerDeath(ctx, peer)
		}
		watch.Pause(ctx, watchRetry)
	}
}

// noteRemovalClaim notes a peer's claim that this node was removed; nil takes it back. A
// lagging member may claim so for a while. A stranger's claim does not count: it could keep a
// healthy node from leading.
func (n *Node) noteRemovalClaim(peer int32, refusal *transport.RemoteError) {
	claim := ""
	if refusal != nil {
		if err := n.checkIdentity(refusal.From.NodeID, refusal.From.Incarnation); err != nil {
			n.log.Debug("an unregistered node says that this node was removed", "node", peer, "error", err)
		} else {
			claim = fmt.Sprintf("node %d says: %s", peer, refusal.Error())
		}
	}
	n.setRemovalClaim(peer, claim)
}

// portClosed reports whether a peer's port refuses connections. A dying process loses
// its connections shortly before its port, so it asks several times.
func (n *Node) portClosed(ctx context.Context, peer int32) bool {
	for range refuseTries {
		try, cancel := context.WithTimeout(ctx, watchRetry)
		_, err := n.transport.Call(try, peer, transport.MethodWatch, nil)
		keptOpen := try.Err() != nil
		cancel()
		switch {
		case errors.Is(err, transport.ErrNotSent) && errors.Is(err, syscall.ECONNREFUSED):
			return true
		case keptOpen:
			return false
		}
		watch.Pause(ctx, refusePause)
	}
	return false
}

// notePeerDeath hastens the election in every group that the peer led.
func (n *Node) notePeerDeath(ctx context.Context, peer int32) {
	n.log.Info("peer's process is gone", "node", peer)
	n.changes.noteDeath(peer)
	for _, g := range n.groups {
		if g.Leader.Get() == peer {
			n.spawn(func() { g.hastenElection(ctx, peer) })
		}
	}
}

// hastenElection reduces the heartbeat timeout when the dead leader's lease has ended, until
// the group has a new leader.
func (g *Group) hastenElection(ctx context.Context, dead int32) {
	r := g.Raft()
	if r == nil {
		return
	}
	g.hastening <- struct{}{} // else a second alarm would take the reduced timeout for the normal one
	defer func() { <-g.hastening }()
	lease := g.n.cfg.Timing.LeaseTimeout
	due := time.After(time.Until(r.LastContact().Add(lease + g.n.rank(dead)*electionStagger + time.Millisecond)))
	end := time.After(hasteTimeout)
	normal := r.ReloadableConfig()
	hasty := normal
	hasty.HeartbeatTimeout = lease
	for {
		leader, changed := g.Leader.Changed()
		if leader != 0 && leader != dead {
			break
		}
		select {
		case <-changed:
			continue
		case <-due:
			if err := r.ReloadConfig(hasty); err != nil {
				g.log.Warn("cannot speed up the election", "error", err)
			}
			due = nil
			continue
		case <-end:
		case <-ctx.Done():
		}
		break
	}
	if due != nil {
		return // the timeout is still the normal one
	}
	if err := r.ReloadConfig(normal); err != nil {
		g.log.Warn("cannot go back to the normal heartbeat timeout", "error", err)
	}
}

// rank is this node's position among the survivors. A witness is first, because the first attempt
// fails: see electionStagger.
func (n *Node) rank(dead int32) time.Duration {
	ids := n.WithBroker(n.Peers())
	if witness := n.Witness(); witness != 0 {
		ids = slices.Insert(ids, 0, witness)
	}
	ids = slices.DeleteFunc(ids, func(id int32) bool { return id == dead })
	return time.Duration(slices.Index(ids, n.cfg.NodeID))
}
