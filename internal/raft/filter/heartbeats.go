package filter

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// heartbeats keeps this invariant: a follower responds to its leader's heartbeats while its main loop waits for the disk, but
// only the main loop changes the term. Otherwise a leader would count followers with a slow disk as lost, and step down.
//
// The library has a fast path for heartbeats, but that path may raise the term while the main loop writes. A deposed leader then
// stores its own entry with its successor's term. So this filter responds itself, and only if Raft already follows that leader in
// that term. The main loop receives the heartbeat when it has time.
type heartbeats struct {
	passAll
	t      *Transport
	newest chan *raft.AppendEntriesRequest // heartbeats that were answered here, and that forward passes to Raft
}

// followsAgainEvery is how often awaitNewLeader checks whether Raft follows the new leader. It is far below any leader's lease.
const followsAgainEvery = 20 * time.Millisecond

// SetHeartbeatHandler implements raft.Transport. It ignores the handler, which is the library's fast path; see heartbeats.
func (*Transport) SetHeartbeatHandler(func(raft.RPC)) {}

func (f *heartbeats) receive(in incoming, next receiver) (any, error) {
	a, ok := in.request.(*raft.AppendEntriesRequest)
	switch {
	case !ok || !isHeartbeat(a):
		return next(in)
	case f.t.follows(a.ID, a.Term):
		return f.respond(a)
	}
	return f.awaitNewLeader(in, next)
}

func (f *heartbeats) respond(a *raft.AppendEntriesRequest) (any, error) {
	select {
	case f.newest <- a:
		header := raft.RPCHeader{ProtocolVersion: a.ProtocolVersion, ID: []byte(f.t.cfg.Self)}
		return &raft.AppendEntriesResponse{RPCHeader: header, Term: a.Term, Success: true}, nil
	case <-f.t.ctx.Done():
		return nil, raft.ErrTransportShutdown
	}
}

// awaitNewLeader passes the first heartbeat of a new leader to Raft's main loop. The leader's first entry may reach the loop
// before the heartbeat, and keep the loop in a slow sync for longer than the leader's lease. Raft follows the leader from then
// on, so the heartbeat need not wait any longer.
func (f *heartbeats) awaitNewLeader(in incoming, next receiver) (any, error) {
	responses := make(chan raft.RPCResponse, 1)
	f.t.spawn(func() {
		resp, err := next(in)
		responses <- raft.RPCResponse{Response: resp, Error: err}
	})

	again := time.NewTicker(followsAgainEvery)
	defer again.Stop()
	for a := in.request.(*raft.AppendEntriesRequest); ; {
		select {
		case r := <-responses:
			return r.Response, r.Error
		case <-again.C:
			if f.t.follows(a.ID, a.Term) {
				return f.respond(a)
			}
		case <-f.t.ctx.Done():
			return nil, raft.ErrTransportShutdown
		}
	}
}

// forward passes the newest heartbeat to Raft's main loop, which resets its election timer.
func (f *heartbeats) forward() {
	var newest *raft.AppendEntriesRequest
	for {
		var requests chan raft.RPC
		if newest != nil {
			requests = f.t.requests
		}
		select {
		case newest = <-f.newest:
		case requests <- raft.RPC{Command: newest, RespChan: make(chan raft.RPCResponse, 1)}:
			newest = nil
		case <-f.t.ctx.Done():
			return
		}
	}
}

// heartbeatPace keeps this invariant: each follower hears its leader well within its own heartbeat timeout.
//
// The library derives the heartbeat interval from the leader's timeout. So this filter sends extra heartbeats to a follower whose
// timeout is shorter.
type heartbeatPace struct {
	passAll
	t *Transport

	mu        sync.Mutex // guards followers and their fields
	followers map[int32]*pacedFollower
}

// pacedFollower is a follower that gets extra heartbeats, as of the last request of Raft that it responded to.
type pacedFollower struct {
	server    raft.Server
	term      uint64
	timeout   time.Duration
	responded time.Time
}

func (f *heartbeatPace) afterResponse(out *outgoing) error {
	a, ok := out.request.(*raft.AppendEntriesRequest)
	timeout := out.peer.HeartbeatTimeout
	if !ok || out.extra || timeout >= f.t.wire.Self().HeartbeatTimeout {
		return nil
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	node := transport.NodeOf(out.to.ID)
	old := f.followers[node]
	if old == nil {
		f.t.spawn(func() { f.sendHeartbeats(node) })
	}
	if old == nil || a.Term >= old.term {
		f.followers[node] = &pacedFollower{out.to, a.Term, timeout, time.Now()}
	}
	return nil
}

func (f *heartbeatPace) sendHeartbeats(node int32) {
	for p := f.stillPaced(node); p != nil; p = f.stillPaced(node) {
		beat := &raft.AppendEntriesRequest{RPCHeader: f.t.header(), Term: p.term}
		out := &outgoing{ctx: f.t.ctx, to: p.server, request: beat, response: new(raft.AppendEntriesResponse), extra: true}
		_ = f.t.call(out) // Raft's own requests fail in the same way
		if !watch.Pause(f.t.ctx, max(p.timeout/10, time.Millisecond)) {
			return
		}
	}
}

// stillPaced forgets a follower and returns nil when leadership is lost, or the follower has stopped responding to Raft.
func (f *heartbeatPace) stillPaced(node int32) *pacedFollower {
	f.mu.Lock()
	defer f.mu.Unlock()

	p := f.followers[node]
	if time.Since(p.responded) >= f.t.wire.Self().HeartbeatTimeout || !f.t.leads(p.term) {
		delete(f.followers, node)
		return nil
	}
	return p
}
