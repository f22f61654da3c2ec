package raftnode

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/filter"
	"lockstep/internal/raft/futures"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/sys/quorum"
	"lockstep/internal/sys/watch"
)

// Leadership describes a term in which this node leads. It exists once the node has applied every entry of earlier terms.
type Leadership struct {
	Term  uint64
	Since time.Time
	// Required is each partition's log end offset when the term began. Metadata names this leader only once its broker has
	// reached that offset. Partitions created later are missing. The map is immutable.
	Required map[fsm.TP]int64
}

// stopLeading permanently ends this node's leadership of the group. Raft itself may not notice a failed disk, because its main loop
// may hang in a write.
func (g *Group) stopLeading() { g.abandonTerm(math.MaxUint64) }

// watchLeading follows Raft's notifications of this node's leadership. Raft blocks until
// they are received, so another goroutine waits for the barrier.
func (g *Group) watchLeading(ctx context.Context, notify <-chan bool) {
	var endTerm context.CancelFunc = func() {}
	stop := func() {
		g.mu.Lock() // startLeading checks its context under this lock
		defer g.mu.Unlock()
		endTerm()
		g.setLeading(nil)
	}
	for {
		select {
		case leads := <-notify:
			stop()
			if leads {
				term, cancel := context.WithCancel(ctx)
				endTerm = cancel
				g.wg.Go(func() { g.lead(term) })
			}
		case <-ctx.Done():
			stop()
			for { // Raft notifies until it is down
				select {
				case <-notify:
				case <-g.down:
					return
				}
			}
		}
	}
}

// setLeading is called with g.mu held.
func (g *Group) setLeading(l *Leadership) {
	if l == nil && g.Leading.Get() == nil {
		return
	}
	g.Leading.Set(l)
}

// startLeading sets Leading when this node has applied every entry of earlier terms. An
// entry of the new term, the barrier, proves that (Raft section 8).
func (g *Group) startLeading(ctx context.Context) {
	r := g.Raft()
	since := time.Now()
	term := r.CurrentTerm()
	if err := g.awaitBarrier(ctx); err != nil {
		g.log.Debug("lost leadership before the barrier", "error", err)
		return
	}
	l := &Leadership{Term: term, Since: since, Required: make(map[fsm.TP]int64)}
	g.machine.read(func(s *fsm.Group) {
		for tp, p := range s.Partitions {
			l.Required[tp] = p.NextOffset
		}
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	if ctx.Err() != nil || term <= g.liveness.abandonedTerm {
		return
	}

	// Another term may have begun, and Raft's notification of it may be on its way.
	stillLeads := r.State() == raft.Leader && r.CurrentTerm() == term
	if stillLeads && !g.machine.Suspended().Get() {
		g.setLeading(l)
	}
}

// awaitBarrier returns nil when an entry of Raft's own has been applied.
func (g *Group) awaitBarrier(ctx context.Context) error {
	return futures.Await(ctx, func() raft.Future {
		return g.transfers.gate.pass(ctx, func() raft.Future { return g.Raft().Barrier(0) })
	})
}

// HoldsLease reports whether this node may serve reads without a quorum check. It may if a majority has accepted one of its requests
// within the read lease, because no other leader can exist until the lease expires.
//
// A leadership transfer revokes the lease, because the target skips the election timeout and may commit entries before this node
// notices. The lease stays revoked for the rest of the term, because TimeoutNow may arrive after the transfer has failed.
func (g *Group) HoldsLease() bool {
	g.mu.Lock()
	l := g.Leading.Get()
	transferred := g.transfers.timeoutNowTerm
	g.mu.Unlock()
	if l == nil || l.Term <= transferred {
		return false
	}
	now := time.Now()
	if known := g.lease.Load(); known != nil && known.term == l.Term && now.Before(known.until) {
		return true
	}
	// Every Fetch asks, so the result is cached for a part of the lease.
	const parts = 8
	until := g.leasedUntil(l.Term, now.Add(g.n.cfg.Timing.readLease()/parts))
	if !now.Before(until) {
		return false
	}
	g.lease.Store(&knownLease{l.Term, until})
	return true
}

// leasedUntil returns the time until which a majority has promised to elect no other leader, capped at limit.
func (g *Group) leasedUntil(term uint64, limit time.Time) time.Time {
	i := g.running.Load()
	var ends []time.Time
	for _, id := range g.Voters() {
		until := i.trans.LeasedUntil(id, term)
		if id == g.n.cfg.NodeID || until.After(limit) {
			until = limit
		}
		ends = append(ends, until)
	}
	if len(ends) == 0 || i.raft.CurrentTerm() != term {
		return time.Time{}
	}
	slices.SortFunc(ends, time.Time.Compare)
	return ends[(len(ends)-1)/2]
}

// knownLease caches a time until which a term's read lease is known to last.
type knownLease struct {
	term  uint64
	until time.Time
}

// readLease is how long a leader serves reads without a quorum check after a majority has accepted a request. An early election must
// wait for the lease to expire. If two nodes are configured differently, the shorter lease applies.
//
// Unless filter.MaxReadLease caps it, the lease is longer than the heartbeat interval, which is at most a fifth of HeartbeatTimeout,
// so heartbeats renew it in time. A leader whose lease has expired checks the quorum. It steps down only after LeaseTimeout.
func (t Timing) readLease() time.Duration {
	return min(t.LeaseTimeout, t.HeartbeatTimeout/4, filter.MaxReadLease)
}

// VerifyLeader asks a majority whether this node still leads (ReadIndex, Raft section 6.4, without the log entry). hashicorp/raft
// also counts responses to requests that were sent before the call, which prove nothing about the present. The check is therefore
// repeated until a majority has responded to later requests.
func (g *Group) VerifyLeader(ctx context.Context) error {
	r := g.Raft()
	l := g.Leading.Get()
	since := time.Now()
	if r == nil || l == nil {
		return proposer.ErrNotLeader
	}
	for {
		err := futures.Await(ctx, r.VerifyLeader)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil || g.Leading.Get() != l:
			return proposer.ErrNotLeader
		case g.majorityAcknowledged(l.Term, since):
			return nil
		}
	}
}

// majorityAcknowledged reports whether a majority of the voters was in this leader's term at the time since, or later.
func (g *Group) majorityAcknowledged(term uint64, since time.Time) bool {
	i := g.running.Load()
	followed := func(id int32) bool { return id == g.n.cfg.NodeID || i.trans.Followed(id, term, since) }
	return quorum.Includes(g.Voters(), followed) && i.raft.CurrentTerm() == term
}

// Confirm returns nil once a majority has confirmed this node's leadership after the call, or Leading is nil. It commits a
// barrier, so unlike VerifyLeader it also works at the very start of a term.
func (g *Group) Confirm(ctx context.Context) error {
	r := g.Raft()
	if r == nil {
		return nil
	}
	if r.State() == raft.Leader {
		err := g.awaitBarrier(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("confirm the leadership of Raft group %d: %w", g.ID, err)
		}
	}
	g.mu.Lock() // startLeading reads Raft's state and sets Leading under this lock
	l := g.Leading.Get()
	g.mu.Unlock()
	return g.awaitStepDown(ctx, l)
}

// awaitStepDown waits until Leading no longer has a given leadership. Raft reports the
// loss shortly after a transfer.
func (g *Group) awaitStepDown(ctx context.Context, old *Leadership) error {
	if watch.Until(ctx, g.Leading.Changed, func(l *Leadership) bool { return l == nil || l != old }) {
		return nil
	}
	return fmt.Errorf("lose the leadership of Raft group %d: %w", g.ID, context.Cause(ctx))
}
