package transport

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
)

// A read lease lets a leader serve reads without asking a majority. Each follower promises not to vote for another leader for a
// time after it accepts a request: the shorter Hello.ReadLease of the two nodes. Normal elections keep that promise, because the
// heartbeat timeout is longer. An early election must call RejectLeader first.

// MaxReadLease limits Hello.ReadLease. A restarted node has forgotten its promises, so it stays out of elections for this long.
const MaxReadLease = 250 * time.Millisecond

// errLeaderRejected is the response to a leader whose followers are electing another.
var errLeaderRejected = errors.New("this node has seen the leader's process end, and waits for an election")

// leasePromise is when a follower last accepted a leader's request, and until when it rejects those of a term.
type leasePromise struct {
	mu           sync.Mutex
	last         time.Time
	leased       time.Time // until then a leader may rely on this node
	rejectedTerm uint64    // the term whose leader is rejected
	rejectUntil  time.Time
}

// acceptsLeader is called for each AppendEntries, and reports whether it may be accepted.
func (g *GroupTransport) acceptsLeader(a *raft.AppendEntriesRequest, from Hello) bool {
	h := &g.promise
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if a.Term == h.rejectedTerm && now.Before(h.rejectUntil) {
		return false
	}
	h.last = now
	lease := min(from.ReadLease, g.t.cfg.Self.ReadLease)
	if from.ReadLease == 0 {
		// A leader of feature level 9 or lower leases for a quarter of its heartbeat timeout, and reports neither value. The
		// intervals of its heartbeats are too noisy to infer it, so assume this node's timeout.
		lease = g.t.cfg.Self.HeartbeatTimeout / 4
	}
	if until := now.Add(lease); until.After(h.leased) {
		h.leased = until
	}
	return true
}

// LastAppendAt returns when the last AppendEntries arrived. No leader has a later confirmation from this node.
// Raft's own last contact may be earlier, because it does not respond to all heartbeats itself.
func (g *GroupTransport) LastAppendAt() time.Time {
	g.promise.mu.Lock()
	defer g.promise.mu.Unlock()
	return g.promise.last
}

// LeaseLeft returns how long a leader may still rely on this node.
func (g *GroupTransport) LeaseLeft() time.Duration {
	g.promise.mu.Lock()
	defer g.promise.mu.Unlock()
	return g.leaseLeftLocked()
}

func (g *GroupTransport) leaseLeftLocked() time.Duration {
	return max(0, time.Until(g.promise.leased), g.formerLeaseLeft())
}

// formerLeaseLeft returns how long a leader may still rely on this node's previous process.
func (g *GroupTransport) formerLeaseLeft() time.Duration { return MaxReadLease - time.Since(g.t.made) }

// awaitFormerLease delays the votes that this node gives or asks for.
func (g *GroupTransport) awaitFormerLease() {
	if left := g.formerLeaseLeft(); left > 0 {
		watch.Pause(g.ctx, left) // if it ends early, the streams are closed
	}
}

// RejectLeader refuses the requests of a term's leader for a time, so that it cannot renew its lease. It
// reports false, and does nothing, while a lease lasts.
func (g *GroupTransport) RejectLeader(term uint64, d time.Duration) bool {
	h := &g.promise
	h.mu.Lock()
	defer h.mu.Unlock()
	if g.leaseLeftLocked() > 0 {
		return false
	}
	h.rejectedTerm, h.rejectUntil = term, time.Now().Add(d)
	return true
}
