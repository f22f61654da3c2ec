package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"lockstep/internal/raft/futures"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A leadership transfer follows section 3.10 of Ongaro's dissertation: the leader holds new proposals, waits until the target has
// its whole log, and sends TimeoutNow. The leader first checks that the target responds, so that a frozen target delays no proposal.
// Each of the three steps takes at most one election timeout, and ends early if the caller's context ends.
//
// The transfer of hashicorp/raft is not used. It can block forever, and then rejects all proposals even in later terms
// (hashicorp/raft issue 696).

// transferPoll is the pause between two checks of Raft's state during a transfer.
const transferPoll = time.Millisecond

var (
	errTargetUnreachable = errors.New("it does not respond; check its process and its internode port")
	errTargetBehind      = errors.New("it has not received the whole Raft log in time; check its disk and its network")
	errOwnLogBusy        = errors.New("the leader has not written its own Raft log in time; check the leader's disk")
	errNoElection        = errors.New("it has not started an election in time; check its disk and its network")
)

// appendGate keeps new entries out of a leader's log during a transfer. Every request that appends to the log must go through it.
type appendGate struct{ slots *semaphore.Weighted }

func newAppendGate() appendGate { return appendGate{semaphore.NewWeighted(math.MaxInt32)} }

// pass runs a request that appends to the log, and waits first if a transfer holds the gate. If ctx ends during that wait, nothing
// is appended.
func (a appendGate) pass(ctx context.Context, request func() raft.Future) raft.Future {
	if a.slots.Acquire(ctx, 1) != nil {
		return notAppended{}
	}
	defer a.slots.Release(1)
	return request()
}

// hold closes the gate, and returns when Raft has accepted every request that has already passed. Later requests wait until release
// is called.
func (a appendGate) hold(ctx context.Context) (release func(), err error) {
	if err := a.slots.Acquire(ctx, math.MaxInt32); err != nil {
		return nil, err
	}
	return func() { a.slots.Release(math.MaxInt32) }, nil
}

// notAppended is the raft.ApplyFuture of a request that never reached Raft.
type notAppended struct{}

func (notAppended) Error() error  { return raft.ErrEnqueueTimeout }
func (notAppended) Index() uint64 { return 0 }
func (notAppended) Response() any { return nil }

// Transfer transfers leadership to another voter. It returns when this node no longer leads. After an error this node may still
// lead, or an election may follow.
func (g *Group) Transfer(ctx context.Context, to int32, why string) error {
	return g.transfer(ctx, transferNote{Group: g.ID, From: g.n.cfg.NodeID, To: to, Why: why})
}

// TransferUnplanned is Transfer for a leader that is unhealthy. All nodes record the leader change as unplanned.
func (g *Group) TransferUnplanned(ctx context.Context, to int32, why string) error {
	return g.transfer(ctx, transferNote{Group: g.ID, From: g.n.cfg.NodeID, To: to, Why: why, Fault: true})
}

func (g *Group) transfer(ctx context.Context, note transferNote) error {
	i := g.running.Load()
	if i == nil || i.raft.State() != raft.Leader {
		return proposer.ErrNotLeader
	}
	server, ok := serverOf(g.Servers(), note.To)
	if !ok || !server.Voter {
		return fmt.Errorf("transfer Raft group %d to node %d: %w", g.ID, note.To, errNotVoter)
	}

	leadership := g.Leading.Get()
	t := transfer{g: g, instance: i, term: i.raft.CurrentTerm(), to: raft.Server{ID: raft.ServerID(server.ID), Address: raft.ServerAddress(server.Address)}}
	if err := t.run(ctx, note); err != nil {
		return fmt.Errorf("transfer Raft group %d to node %d: %w", g.ID, note.To, err)
	}
	return g.awaitStepDown(ctx, leadership)
}

// transfer is one attempt to transfer leadership, within one term.
type transfer struct {
	*instance
	g    *Group
	term uint64
	to   raft.Server
}

func (t *transfer) run(ctx context.Context, note transferNote) error {
	if err := t.reachTarget(ctx); err != nil {
		return err
	}

	t.g.sendTransferNote(ctx, note)
	defer t.g.proposer.BeginTransfer(ctx)()

	catchUp, cancel := context.WithTimeoutCause(ctx, t.g.ElectionTimeout(), errTargetBehind)
	defer cancel()
	release, err := t.g.transfers.gate.hold(catchUp)
	if err != nil {
		return cmp.Or(context.Cause(ctx), errOwnLogBusy)
	}
	defer release()

	if !t.trans.ReachMainLoop(catchUp) { // the loop may still be writing the last entries that it took
		return cmp.Or(context.Cause(ctx), errOwnLogBusy)
	}
	if err := t.await(catchUp, t.targetHasLog); err != nil {
		return err
	}
	return t.sendTimeoutNow(ctx)
}

func (t *transfer) leads() bool {
	return t.raft.State() == raft.Leader && t.raft.CurrentTerm() == t.term
}

// await returns nil when done holds, and proposer.ErrNotLeader if the leadership ends before.
func (t *transfer) await(ctx context.Context, done func() bool) error {
	for t.leads() {
		if done() {
			return nil
		}
		if !watch.Pause(ctx, transferPoll) {
			return context.Cause(ctx)
		}
	}
	return proposer.ErrNotLeader
}

func (t *transfer) reachTarget(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, t.g.ElectionTimeout(), errTargetUnreachable)
	defer cancel()

	since := time.Now()
	_ = futures.Await(ctx, t.raft.VerifyLeader) // it makes Raft send heartbeats at once; await sees its errors too
	return t.await(ctx, func() bool { return t.trans.Followed(transport.NodeOf(t.to.ID), t.term, since) })
}

func (t *transfer) targetHasLog() bool {
	return t.g.matchIndex(transport.NodeOf(t.to.ID), t.term) >= t.raft.LastIndex()
}

// sendTimeoutNow returns nil when this node no longer leads. If the response is lost, the target may still start its election, so
// the leader keeps holding proposals until it is deposed or the timeout expires.
func (t *transfer) sendTimeoutNow(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, t.g.ElectionTimeout(), errNoElection)
	defer cancel()

	t.g.revokeLease(t.term)
	err := t.trans.SendTimeoutNow(ctx, t.to, t.term, t.raft.LastIndex())
	if _, refused := errors.AsType[*transport.RemoteError](err); t.leads() && (refused || errors.Is(err, transport.ErrNotSent)) {
		return err
	}

	if err := t.await(ctx, func() bool { return false }); !errors.Is(err, proposer.ErrNotLeader) {
		return err
	}
	return nil
}

// revokeLease ends the read lease for the rest of a term; see HoldsLease.
func (g *Group) revokeLease(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.transfers.timeoutNowTerm = max(g.transfers.timeoutNowTerm, term)
}

// transferNote is what a leader sends to the others before a transfer, so that each can
// log why the leader changed.
type transferNote struct {
	Group uint32    `json:"group"`
	From  int32     `json:"from"`
	To    int32     `json:"to"`
	Why   string    `json:"why"`
	Fault bool      `json:"fault,omitempty"` // see TransferUnplanned
	at    time.Time // when this node received it
}

// transfers is what a group remembers of leadership transfers. Group.mu guards all but the gate.
type transfers struct {
	gate           appendGate
	last           transferNote // of any node
	consumed       bool         // last has explained a change of leader
	timeoutNowTerm uint64       // in which this node last sent TimeoutNow; see HoldsLease
}

// transferNoteWait is how long an unreachable peer may delay a transfer. The leader keeps accepting batches during this wait.
const transferNoteWait = 50 * time.Millisecond

// sendTransferNote sends the note, and waits briefly until the peers have received it. The note travels separately from Raft's
// messages. A peer that saw the new leader before the note would record the change as a failure of this node.
func (g *Group) sendTransferNote(ctx context.Context, note transferNote) {
	ctx, cancel := context.WithTimeout(ctx, transferNoteWait)
	defer cancel()

	g.setTransferNote(note)
	for _, ended := range g.n.notifyPeers(transferNoteCall, note) {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
}

func (g *Group) setTransferNote(n transferNote) {
	n.at = time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.transfers.last = n
	g.transfers.consumed = false
}

// LastTransfer returns which node last began a transfer, and when this node learned of that. Any goroutine.
func (g *Group) LastTransfer() (from int32, began time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.transfers.last.From, g.transfers.last.at
}

var transferNoteCall = peercall.NewMethod[transferNote, peercall.None](transport.MethodTransferNote, "a transfer note")

// handleTransferNote serves transferNoteCall.
func (n *Node) handleTransferNote(_ context.Context, from transport.Hello, note transferNote) (peercall.None, error) {
	if g := n.Group(note.Group); g != nil && note.From == from.NodeID {
		g.setTransferNote(note)
	}
	return peercall.None{}, nil
}
