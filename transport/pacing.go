package transport

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
)

// Raft derives the heartbeat interval from the leader's own timeout, and cannot lower it below the leader lease at run time. So
// this package sends extra heartbeats to a follower with a shorter timeout.

// assumedTimeout is the default heartbeat timeout, used for a node that does not report its own. The resulting interval also
// suits a fifth of it. A still shorter timeout only causes elections: no lease depends on this value.
const assumedTimeout = 500 * time.Millisecond

// pacing is what a leader knows of its followers' timeouts.
type pacing struct {
	leads func(term uint64) bool // nil before PaceHeartbeats

	mu        sync.Mutex // guards what follows
	followers map[int32]*pacedFollower
}

type pacedFollower struct {
	timeout time.Duration // as of the newest connection
	running bool          // sendHeartbeats is running

	// Of Raft's last request that got a response.
	id      raft.ServerID
	address raft.ServerAddress
	beat    *raft.AppendEntriesRequest
	at      time.Time
}

// PaceHeartbeats turns on heartbeats by the followers' timeouts. leads reports whether this node's Raft
// leads in a term. Call it before Raft starts.
func (g *GroupTransport) PaceHeartbeats(leads func(term uint64) bool) { g.pacing.leads = leads }

// noteTimeout is called for each new connection, before its first request.
func (p *pacing) noteTimeout(node int32, timeout time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.followers == nil {
		p.followers = make(map[int32]*pacedFollower)
	}
	if p.followers[node] == nil {
		p.followers[node] = new(pacedFollower)
	}
	p.followers[node].timeout = cmp.Or(timeout, assumedTimeout)
}

// keepPace starts extra heartbeats if a follower needs them. It is called for each response to a request of Raft.
func (g *GroupTransport) keepPace(id raft.ServerID, address raft.ServerAddress, req *raft.AppendEntriesRequest) {
	p := &g.pacing
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.followers[NodeOf(id)]
	if p.leads == nil || f.timeout >= g.t.cfg.Self.HeartbeatTimeout || f.beat != nil && req.Term < f.beat.Term {
		return
	}
	f.id, f.address, f.beat, f.at = id, address, heartbeatOf(req), time.Now()
	if !f.running {
		f.running = g.t.spawn(func() { g.sendHeartbeats(f) })
	}
}

// sendHeartbeats runs until leadership is lost, or the follower stops responding to Raft's own requests.
func (g *GroupTransport) sendHeartbeats(follower *pacedFollower) {
	p, own := &g.pacing, g.t.cfg.Self.HeartbeatTimeout
	for pause := time.Duration(0); watch.Pause(g.ctx, pause); {
		g.awaitMainLoop()
		p.mu.Lock()
		follower.running = follower.timeout < own && time.Since(follower.at) < own && p.leads(follower.beat.Term)
		f := *follower
		p.mu.Unlock()
		if !f.running {
			return
		}
		_ = g.call(f.id, f.address, f.beat, new(raft.AppendEntriesResponse)) // Raft's own requests fail in the same way
		pause = max(f.timeout/10, time.Millisecond)
	}
}
