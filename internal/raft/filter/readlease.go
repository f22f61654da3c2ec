package filter

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// MaxReadLease limits transport.Hello.ReadLease. A restarted node has forgotten its promises, so it assumes one of this length.
const MaxReadLease = 250 * time.Millisecond

// readLease keeps this invariant: a follower that accepts a leader's request helps no other candidate to win until the read lease
// has expired. The lease is the shorter of the durations that the two nodes report. The leader counts the lease from when it sent
// the request. While a majority has promised, the leader may serve reads on its own (Ongaro's dissertation, section 6.4.1).
//
// The library knows only when a response arrived, and by then the follower may have voted. Its election timer does not keep the
// promise either: the timer knows nothing of the time before a restart, or of heartbeats that still wait for the main loop.
type readLease struct {
	passAll
	t *Transport

	mu           sync.Mutex // guards what follows
	confirmed    map[int32]confirmation
	lastAppend   time.Time // when the last AppendEntries arrived
	promised     time.Time // the end of this node's promise not to vote
	rejectedTerm uint64    // the term whose leader is rejected
	rejectUntil  time.Time
}

// confirmation is the newest request that a follower has accepted from this leader.
type confirmation struct {
	term  uint64
	sent  time.Time
	until time.Time // the end of the follower's promise
}

// errLeaderRejected is the response to a leader whose followers are electing another.
var errLeaderRejected = errors.New("this node has seen the leader's process end, and waits for an election")

func newReadLease(t *Transport) *readLease {
	return &readLease{t: t, confirmed: make(map[int32]confirmation), promised: time.Now().Add(MaxReadLease)}
}

func (f *readLease) afterResponse(out *outgoing) error {
	a := out.accepted()
	if a == nil {
		return nil
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if node := transport.NodeOf(out.to.ID); !out.sent.Before(f.confirmed[node].sent) { // responses overtake each other
		lease := min(out.peer.ReadLease, f.t.wire.Self().ReadLease)
		f.confirmed[node] = confirmation{a.Term, out.sent, out.sent.Add(lease)}
	}
	return nil
}

// beforeSend delays this node's own candidacy, in which it votes for itself.
func (f *readLease) beforeSend(out *outgoing) error {
	if req, ok := out.request.(*raft.RequestVoteRequest); ok {
		return f.awaitPromise(out.ctx, req)
	}
	return nil
}

func (f *readLease) receive(in incoming, next receiver) (any, error) {
	if a, ok := in.request.(*raft.AppendEntriesRequest); ok && !f.promise(a.Term, in.from) {
		return nil, errLeaderRejected
	}

	response, err := next(in)
	if resp, ok := response.(*raft.RequestVoteResponse); ok && resp.Granted && err == nil {
		err = f.awaitPromise(f.t.ctx, in.request.(*raft.RequestVoteRequest))
	}
	return response, err
}

// awaitPromise is called when Raft is in the term of an election, so that no earlier leader can renew its lease. The election of a
// leadership transfer need not wait, because the leader has given up its lease.
func (f *readLease) awaitPromise(ctx context.Context, req *raft.RequestVoteRequest) error {
	if left := f.t.LeaseLeft(); left > 0 && !req.LeadershipTransfer && !watch.Pause(ctx, left) {
		return raft.ErrTransportShutdown
	}
	return nil
}

// promise is called before an AppendEntries is accepted, and reports whether it may be.
func (f *readLease) promise(term uint64, leader *transport.Hello) bool {
	lease := min(leader.ReadLease, f.t.wire.Self().ReadLease)

	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if term == f.rejectedTerm && now.Before(f.rejectUntil) {
		return false
	}
	f.lastAppend = now
	if until := now.Add(lease); until.After(f.promised) && term >= f.t.raft.CurrentTerm() {
		f.promised = until
	}
	return true
}

// confirmation returns the zero value unless the node's newest confirmation is of the term.
func (f *readLease) confirmation(node int32, term uint64) confirmation {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.confirmed[node]; c.term == term {
		return c
	}
	return confirmation{}
}

// Followed reports whether a node has accepted a request of a term that was sent at since or later.
func (t *Transport) Followed(node int32, term uint64, since time.Time) bool {
	c := t.lease.confirmation(node, term)
	return c.term != 0 && !c.sent.Before(since)
}

// LeasedUntil returns until when a node has promised not to vote against the term's leader.
func (t *Transport) LeasedUntil(node int32, term uint64) time.Time {
	return t.lease.confirmation(node, term).until
}

// LastAppendAt returns when the last AppendEntries arrived. No leader has a later confirmation from this node.
// Raft's own last contact may be earlier, because it does not respond to all heartbeats itself.
func (t *Transport) LastAppendAt() time.Time {
	t.lease.mu.Lock()
	defer t.lease.mu.Unlock()
	return t.lease.lastAppend
}

// LeaseLeft returns how long a leader may still rely on this node.
func (t *Transport) LeaseLeft() time.Duration {
	t.lease.mu.Lock()
	defer t.lease.mu.Unlock()
	return max(0, time.Until(t.lease.promised))
}

// RejectLeader refuses the requests of a term's leader for a time, so that it cannot renew its lease. It
// reports false, and does nothing, while a lease lasts.
func (t *Transport) RejectLeader(term uint64, d time.Duration) bool {
	f := t.lease
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Now().Before(f.promised) {
		return false
	}
	f.rejectedTerm = term
	f.rejectUntil = time.Now().Add(d)
	return true
}
