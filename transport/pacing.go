package transport

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
)

// Raft sends heartbeats by the leader's own timeout, and cannot lower that below the leader's lease
// timeout while it runs. So this package sends more of them to a follower with a shorter timeout.

// assumedTimeout stands for the heartbeat timeout of a node that does not report it. It is the default, and its
// pace also suits a fifth of that. If the real one is shorter still, that node only calls elections: no lease
// rests on it.
const assumedTimeout = 500 * time.Millisecond

// pacing is what a leader knows of its followers' timeouts.
type pacing struct {
	leads func(term uint64) bool // nil before PaceHeartbeats

	mu        sync.Mutex // guards what follows
	followers map[int32]*pacedFollower
}

type pacedFollower struct {
	timeout time.Duration // as of the newest connection
	running bool          // sendHeartbeats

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

// keepPace is called when a follower has responded to a request of Raft.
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

// sendHeartbeats ends with the leadership, or when Raft itself sends the follower nothing any more.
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
