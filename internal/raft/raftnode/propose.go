package raftnode

import (
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
)

// defaultOutcomeTimeout is how long a proposal waits for its outcome after leadership was lost.
const defaultOutcomeTimeout = 5 * time.Second

// newProposer connects a proposer to the group.
func (g *Group) newProposer() *proposer.Proposer {
	return proposer.New(proposer.Config{EntryBytes: g.n.cfg.EntryBytes, MaxInFlight: g.n.cfg.MaxInFlightEntries, PadAbove: g.n.cfg.Appends.PadAbove,
		Apply: g.applyEntry, Outcomes: &g.machine.outcomes, LeadingSince: g.leadingSince, LogFull: g.logFull,
		ObserveWait: func(d time.Duration) { g.n.queued.Observe(d.Seconds()) }, Logger: g.log})
}

// Propose queues a command; see proposer.Proposer.Propose. Only a leader's proposals succeed.
func (g *Group) Propose(cmd fsm.Command, done func(fsm.Result, error)) {
	if g.Leading.Get() == nil {
		go done(fsm.Result{}, proposer.ErrNotLeader)
		return
	}
	if err := checkCommand(cmd); err != nil {
		go done(g.refusal(cmd, err), nil)
		return
	}
	g.proposer.Propose(fsm.TP{}, cmd, defaultOutcomeTimeout, done)
}

// ProposeRefused queues the command that records a broker's rejection of a batch; see proposer.Proposer.Propose. It is ordered
// with the partition's batches.
func (g *Group) ProposeRefused(b fsm.RefusedBatch, outcomeTimeout time.Duration, done func(fsm.Result, error)) (withdraw func()) {
	if g.Leading.Get() == nil {
		go done(fsm.Result{}, proposer.ErrNotLeader)
		return func() {}
	}
	return g.proposer.Propose(b.TP, fsm.Control(fsm.KindRefusedBatch, b), outcomeTimeout, done)
}

// ProposeBatch queues a batch without blocking.
func (g *Group) ProposeBatch(tp fsm.TP, b *proposer.Batch, sink proposer.Sink) {
	if g.Leading.Get() == nil {
		go sink.Failed(b, proposer.ErrNotLeader)
		return
	}
	g.proposer.ProposeBatch(tp, b, sink)
}

// Withdraw drops a batch if it is still queued, and reports whether it did.
func (g *Group) Withdraw(b *proposer.Batch) bool { return g.proposer.Withdraw(b) }

// BrokerDelay returns how long the local broker has delayed batches; see proposer.Proposer.BrokerDelay.
func (g *Group) BrokerDelay() time.Duration { return g.proposer.BrokerDelay() }

// raftQueueTimeout bounds how long an entry may wait until Raft takes it.
const raftQueueTimeout = 5 * time.Second

// applyEntry passes an entry to Raft and returns the entry's term, or 0 if the term is uncertain. Only Raft's main loop changes the
// term, and it accepts and writes an entry in one step. If the current term is unchanged after the call, it is therefore the entry's
// term.
func (g *Group) applyEntry(data []byte) (raft.ApplyFuture, uint64) {
	r := g.Raft()
	var term uint64
	future := g.transfers.gate.pass(g.n.life.ctx, func() raft.Future {
		term = r.CurrentTerm()
		return r.Apply(data, raftQueueTimeout)
	})
	if r.CurrentTerm() != term {
		term = 0
	}
	return future.(raft.ApplyFuture), term
}

// leadingSince returns when this node's current leadership began. It checks the term, because Raft reports the loss of leadership
// with a short delay.
func (g *Group) leadingSince() (since time.Time, leads bool) {
	if l := g.Leading.Get(); l != nil && l.Term == g.Raft().CurrentTerm() {
		return l.Since, true
	}
	return time.Time{}, false
}

// logFull reports whether records must wait because a log is over its limit: this
// node's, or that of a follower which the majority needs. They wait only on a leader: any
// other node rejects them at once, so that clients go to the leader.
func (g *Group) logFull() (full bool, roomChanged, leadingChanged <-chan struct{}) {
	full, roomChanged = g.limiter.full.Changed()
	leads, leadingChanged := g.Leading.Changed()
	return leads != nil && (g.needsFullFollower() || full), roomChanged, leadingChanged
}
