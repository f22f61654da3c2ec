package transport

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// Heartbeats get a response while Raft's main loop waits for the disk. Otherwise a leader would
// count followers with a slow disk as lost, and step down.
//
// hashicorp/raft 1.8.0 has a handler for that, but it may raise the term while the main loop
// writes. A deposed leader then stores its own entry with its successor's term. So this package
// responds to heartbeats itself, without changing Raft's state: only if this node already follows
// that leader in that term. The main loop receives the heartbeat when it has time.

// FollowsFunc reports whether a group's Raft follows a leader in a term. Any goroutine may call
// it.
type FollowsFunc func(leader raft.ServerID, term uint64) bool

// RespondToHeartbeats turns on immediate responses to the heartbeats of a leader for which follows
// is true. All other heartbeats wait for Raft's main loop.
func (g *GroupTransport) RespondToHeartbeats(follows FollowsFunc) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.owner.follows = follows
}

// SetHeartbeatHandler implements raft.Transport. The handler is not used, see above.
func (g *GroupTransport) SetHeartbeatHandler(handler func(raft.RPC)) { g.heartbeatMutant.set(handler) }

// heartbeatResponse returns the response to a heartbeat of the followed leader, nil for any other
// request.
func (g *GroupTransport) heartbeatResponse(req any) *raft.AppendEntriesResponse {
	a, ok := req.(*raft.AppendEntriesRequest)
	if !ok || !isHeartbeat(a) {
		return nil
	}
	if !g.followsSender(a) {
		return nil
	}
	select {
	case g.heartbeats <- a:
	case <-g.ctx.Done():
		return nil
	}
	return &raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: a.ProtocolVersion}, Term: a.Term, Success: true}
}

// followsAgainEvery is far below any leader's lease.
const followsAgainEvery = 20 * time.Millisecond

// awaitHeartbeat passes the first heartbeat of a new leader to Raft's main loop. That leader's first entry may get there before
// it, and keep the loop in a slow sync for longer than the leader's lease. Raft follows the leader from then on, so the heartbeat
// need not wait any longer.
func (g *GroupTransport) awaitHeartbeat(a *raft.AppendEntriesRequest) (resp any, failed, err error) {
	again := time.NewTicker(followsAgainEvery)
	defer again.Stop()

	requests, responses := g.requests, make(chan raft.RPCResponse, 1)
	for {
		select {
		case requests <- raft.RPC{Command: a, RespChan: responses}:
			requests = nil
		case r := <-responses:
			return r.Response, r.Error, nil
		case <-again.C:
			if beat := g.heartbeatResponse(a); beat != nil {
				return beat, nil, nil
			}
		case <-g.ctx.Done():
			return nil, nil, raft.ErrTransportShutdown
		}
	}
}

func (g *GroupTransport) followsSender(a *raft.AppendEntriesRequest) bool {
	g.mu.Lock()
	follows := g.owner.follows
	g.mu.Unlock()
	return follows != nil && follows(raft.ServerID(a.ID), a.Term)
}

var errDeposed = errors.New("this node no longer leads in that term")

// isDeposed reports whether a heartbeat must not be sent. hashicorp/raft 1.8.0 sends a follower heartbeats until its last request
// with entries has ended, even after it has stepped down. If that request hangs, they keep the follower from electing a leader.
func (g *GroupTransport) isDeposed(term uint64) bool {
	return g.pacing.leads != nil && !g.pacing.leads(term)
}

// heartbeatOf returns a heartbeat of the leader that made a request.
func heartbeatOf(a *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: a.RPCHeader, Term: a.Term}
}

// isHeartbeat reports whether a request carries neither entries nor a commit index.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.Term != 0 && len(a.ID) != 0 && a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}

// forwardHeartbeats passes the newest heartbeat to Raft's main loop, which resets its election timer.
func (g *GroupTransport) forwardHeartbeats() {
	var newest *raft.AppendEntriesRequest
	for {
		var requests chan raft.RPC
		if newest != nil {
			requests = g.requests
		}
		select {
		case newest = <-g.heartbeats:
		case requests <- raft.RPC{Command: newest, RespChan: make(chan raft.RPCResponse, 1)}:
			newest = nil
		case <-g.ctx.Done():
			return
		}
	}
}
