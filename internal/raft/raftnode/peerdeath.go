package raftnode

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"lockstep/internal/raft/raftnode/recovery"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// Raft notices a dead leader only because heartbeats stop. The death of a process is visible at
// once: its connections end, and its port refuses new ones. So each node keeps a call open to
// every peer, and a dead leader is replaced early (earlyelection.go). The heartbeat timeout can
// therefore be long enough for a busy machine.

const (
	// watchRetry is the pause before a failed watch is repeated.
	watchRetry = 250 * time.Millisecond
	// watchAccepted is how long a watch must stay open to show that the peer still accepts this node as a
	// member.
	watchAccepted = time.Second
	// refuseTries and refusePause are the attempts and the backoff of portClosed.
	refuseTries = 10
	refusePause = 10 * time.Millisecond
)

// handleWatch serves transport.MethodWatch. It blocks until the caller gives up or this node stops. A removed node gets an
// error at once.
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
		accepted := time.AfterFunc(watchAccepted, func() { n.noteRemovalClaim(peer, nil) })
		_, err := n.transport.Call(ctx, peer, transport.MethodWatch, nil)
		accepted.Stop()
		if refusal, ok := errors.AsType[*transport.RemoteError](err); ok {
			n.noteRemovalClaim(peer, refusal)
		}
		if recovered, ok := errors.AsType[*recovery.Error](err); ok {
			n.handleRecoveredPeer(ctx, recovered)
		}
		if errors.Is(err, transport.ErrConnLost) && n.portClosed(ctx, peer) {
			n.notePeerDeath(ctx, peer)
		}
		watch.Pause(ctx, watchRetry)
	}
}

// noteRemovalClaim records a peer's claim that this node was removed; nil clears it. A lagging member may be wrong for a
// while. Claims of unregistered peers are ignored, because they could keep a healthy node from leading.
func (n *Node) noteRemovalClaim(peer int32, refusal *transport.RemoteError) {
	claim := ""
	if refusal != nil {
		if err := n.checkIdentity(refusal.From.NodeID, refusal.From.Incarnation); err != nil {
			n.log.Debug("an unregistered node says that this node was removed", "node", peer, "error", err)
		} else {
			claim = fmt.Sprintf("node %d says: %s", peer, refusal.Message)
		}
	}
	n.setRemovalClaim(peer, claim)
}

// portClosed reports whether a peer's port refuses connections. It retries, because a dying process closes its connections
// shortly before its listener.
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

// notePeerDeath begins an early election in every group that the peer led.
func (n *Node) notePeerDeath(ctx context.Context, peer int32) {
	n.log.Info("peer's process is gone", "node", peer)
	n.changes.noteDeath(peer)
	for _, g := range n.groups {
		if g.Leader.Get() == peer {
			n.spawn(func() { g.electEarly(ctx, peer) })
		}
	}
}
