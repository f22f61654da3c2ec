package transport

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
)

// A leader's read lease rests on its followers: each helps to elect nobody for a time after it has
// accepted a request. Both sides of a connection take the shorter Hello.ReadLease for that time. Raft
// keeps the promise, because its heartbeat timeout is longer. An early election asks StopHearing.

// MaxReadLease limits Hello.ReadLease. A node that starts does not know what it promised before, perhaps
// with other settings. So it takes no part in an election for this long.
const MaxReadLease = 250 * time.Millisecond

// errNotHeard answers a leader whose followers are electing another.
var errNotHeard = errors.New("this node has seen the leader's process end, and waits for an election")

// hearing is when a follower last confirmed a leader, and until when it confirms none of a term.
type hearing struct {
	mu       sync.Mutex
	last     time.Time
	leased   time.Time // until then a leader may rely on this node
	deafTo   uint64    // term
	deafTill time.Time
}

// hears is called for each AppendEntries, and reports whether it may be answered.
func (g *GroupTransport) hears(a *raft.AppendEntriesRequest, from Hello) bool {
	h := &g.hearing
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if a.Term == h.deafTo && now.Before(h.deafTill) {
		return false
	}
	h.last = now
	lease := min(from.ReadLease, g.t.cfg.Self.ReadLease)
	if from.ReadLease == 0 {
		// A leader of feature level 9 or lower takes a quarter of its timeout, and tells neither. Its
		// heartbeats do not show it: a pause between them may be this node's own, or the network's.
		lease = g.t.cfg.Self.HeartbeatTimeout / 4
	}
	if until := now.Add(lease); until.After(h.leased) {
		h.leased = until
	}
	return true
}

// LastHeard returns when the last AppendEntries arrived. No leader has a later confirmation from this
// node. Raft's own last contact may be earlier, because it does not answer all heartbeats itself.
func (g *GroupTransport) LastHeard() time.Time {
	g.hearing.mu.Lock()
	defer g.hearing.mu.Unlock()
	return g.hearing.last
}

// LeaseLeft returns how long a leader may still rely on this node.
func (g *GroupTransport) LeaseLeft() time.Duration {
	g.hearing.mu.Lock()
	defer g.hearing.mu.Unlock()
	return g.leaseLeftLocked()
}

func (g *GroupTransport) leaseLeftLocked() time.Duration {
	return max(0, time.Until(g.hearing.leased), g.formerLeaseLeft())
}

// formerLeaseLeft returns how long a leader may still rely on this node's previous process.
func (g *GroupTransport) formerLeaseLeft() time.Duration { return MaxReadLease - time.Since(g.t.made) }

// awaitFormerLease delays the votes that this node gives or asks for.
func (g *GroupTransport) awaitFormerLease() {
	if left := g.formerLeaseLeft(); left > 0 {
		watch.Pause(g.ctx, left) // if it ends early, the streams are closed
	}
}

// StopHearing refuses the requests of a term's leader for a time, so that it cannot renew its lease. It
// reports false, and does nothing, while a lease lasts.
func (g *GroupTransport) StopHearing(term uint64, d time.Duration) bool {
	h := &g.hearing
	h.mu.Lock()
	defer h.mu.Unlock()
	if g.leaseLeftLocked() > 0 {
		return false
	}
	h.deafTo, h.deafTill = term, time.Now().Add(d)
	return true
}
