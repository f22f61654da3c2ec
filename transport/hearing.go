package transport

import (
	"errors"
	"sync"
	"time"
)

// errNotHeard answers a leader whose followers are electing another.
var errNotHeard = errors.New("this node has seen the leader's process end, and waits for an election")

// hearing is when a follower last confirmed a leader, and until when it confirms none of a term.
type hearing struct {
	mu       sync.Mutex
	last     time.Time
	deafTo   uint64 // term
	deafTill time.Time
}

// hears is called for each AppendEntries, and reports whether it may be answered.
func (h *hearing) hears(term uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if term == h.deafTo && now.Before(h.deafTill) {
		return false
	}
	h.last = now
	return true
}

// LastHeard returns when the last AppendEntries arrived. No leader has a later confirmation from this
// node. Raft's own last contact may be earlier, because it does not answer all heartbeats itself.
func (g *GroupTransport) LastHeard() time.Time {
	g.hearing.mu.Lock()
	defer g.hearing.mu.Unlock()
	return g.hearing.last
}

// StopHearing refuses the requests of a term's leader for a time, so that it cannot renew its lease. It
// reports false, and does nothing, if a leader was heard within lease.
func (g *GroupTransport) StopHearing(term uint64, lease, d time.Duration) bool {
	h := &g.hearing
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.last) < lease {
		return false
	}
	h.deafTo, h.deafTill = term, time.Now().Add(d)
	return true
}
