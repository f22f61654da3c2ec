package raftnode

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/testkit/failpoint"
	"lockstep/internal/watch"
)

// Errors of a proposal.
var (
	// ErrNotLeader is returned when the command was certainly not appended to the log, because
	// this node does not lead the group.
	ErrNotLeader = errors.New("not the leader of the Raft group")
	// ErrUnknownOutcome is returned when the command may have been committed, or may be later.
	// It is not a failure.
	ErrUnknownOutcome = errors.New("outcome unknown")
	// ErrStopped is returned when the node is closing and the command was certainly not
	// appended.
	ErrStopped = errors.New("node is stopping")
)

// defaultOutcomeTimeout is how long a proposal waits for its outcome after leadership was lost.
const defaultOutcomeTimeout = 5 * time.Second

// proposal is a command that waits to be committed.
type proposal struct {
	cmd            fsm.Command
	outcomeTimeout time.Duration
	done           func(fsm.Result, error) // nil after the answer
	tp             fsm.TP                  // of records, which keep their order; else zero
	bundle         *bundle                 // of batches: it makes the command, and gets the answer

	// guarded by the batcher's mu
	queued bool // and not withdrawn
	large  bool // in the queue of large batches
}

// size is about the bytes that the proposal adds to an entry.
func (p *proposal) size() int {
	if p.bundle != nil {
		return commandOverhead + p.bundle.bytes
	}
	return p.cmd.Size()
}

// answer answers, unless that was done. r is nil with an error.
func (p *proposal) answer(r *fsm.Result, err error) {
	switch {
	case p.bundle != nil:
		p.bundle.answer(r, err)
	case p.done == nil:
	case err != nil:
		p.done(fsm.Result{}, err)
	default:
		p.done(*r, nil)
	}
}

// expire answers what has waited long enough for its outcome. It returns how long the rest may
// still wait, 0 if there is none.
func (p *proposal) expire(waited time.Duration) time.Duration {
	switch {
	case p.bundle != nil:
		return p.bundle.expire(waited)
	case p.done != nil && waited < p.outcomeTimeout:
		return p.outcomeTimeout - waited
	}
	p.answer(nil, ErrUnknownOutcome)
	p.done = nil
	return 0
}

// sentEntry is an entry that was given to Raft.
type sentEntry struct {
	bytes int
	large bool // it has a single command of more than entryBytes
	step  *step
}

// batcher puts proposals into entries. If no entry is in flight, it sends the first proposal at
// once. Otherwise it collects proposals until the entry in flight is answered, or until they
// fill an entry.
type batcher struct {
	apply       func(data []byte) (f raft.ApplyFuture, term uint64)
	leadership  func() *Leadership // of Raft's present term, else nil
	outcomes    *outcomeTracker
	entryBytes  int
	maxInFlight int
	wake        chan struct{}  // capacity 1
	finished    chan sentEntry // entries that were answered; capacity maxInFlight

	// recordsHeld reports whether records must wait because the log is over its limit. The
	// channels are closed when that may have changed.
	recordsHeld func() (held bool, roomChanged, leadingChanged <-chan struct{})

	// observeWait is called with the time that each batch of records was queued.
	observeWait func(time.Duration)
	log         hclog.Logger

	mu     sync.Mutex // guards what follows
	queue  proposals
	pacing pacing
	closed bool

	// owned by run
	inFlight      int
	bytesInFlight int       // of the entries in flight
	largeInFlight bool      // one of them is large
	clockAt       time.Time // the time that the last entry brought the replicated clock to
	wg            sync.WaitGroup
}

func newBatcher(entryBytes, maxInFlight int, apply func([]byte) (raft.ApplyFuture, uint64)) *batcher {
	return &batcher{apply: apply, outcomes: new(outcomeTracker), entryBytes: entryBytes, maxInFlight: maxInFlight,
		wake: make(chan struct{}, 1), finished: make(chan sentEntry, maxInFlight),
		pacing:      pacing{flows: make(map[fsm.TP]*flow), alone: make(map[fsm.TP]time.Time), stepTimeout: stepTimeout},
		observeWait: func(time.Duration) {}, log: hclog.NewNullLogger(), leadership: func() *Leadership { return nil },
		recordsHeld: func() (bool, <-chan struct{}, <-chan struct{}) { return false, nil, nil }}
}

// Propose queues a command; see batcher.propose. Only a leader's proposals succeed.
func (g *Group) Propose(cmd fsm.Command, done func(fsm.Result, error)) {
	if g.Leading.Get() == nil {
		go done(fsm.Result{}, ErrNotLeader)
		return
	}
	if err := checkCommand(cmd); err != nil {
		go done(g.refusal(cmd, err), nil)
		return
	}
	g.batcher.propose(fsm.TP{}, cmd, defaultOutcomeTimeout, done)
}

// propose queues a command without blocking. It calls done exactly once, in another goroutine.
// withdraw drops the command if it is still queued, and calls done with ErrNotLeader itself.
func (b *batcher) propose(tp fsm.TP, cmd fsm.Command, outcomeTimeout time.Duration, done func(fsm.Result, error)) (withdraw func()) {
	p := &proposal{tp: tp, cmd: cmd, outcomeTimeout: outcomeTimeout, done: done}
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		go done(fsm.Result{}, ErrStopped)
		return func() {}
	}
	if f := b.pacing.flows[tp]; f != nil && cmd.Kind.OfPartition() {
		b.flush(f)
	}
	b.queue.add(p)
	b.mu.Unlock()
	watch.Signal(b.wake)
	return func() { b.withdraw(p) }
}

func (b *batcher) withdraw(p *proposal) {
	b.mu.Lock()
	if !p.queued {
		b.mu.Unlock()
		return
	}
	b.queue.withdraw(p)
	b.mu.Unlock()
	p.done(fsm.Result{}, ErrNotLeader)
}

// run sends entries until the context ends. Then it answers the queued proposals and waits
// until every entry in flight is answered.
func (b *batcher) run(ctx context.Context) {
	var leadingBefore <-chan struct{}
	for {
		held, roomChanged, leadingChanged := b.recordsHeld()
		if watch.Closed(leadingBefore) {
			b.mu.Lock()
			b.endFlows()
			b.mu.Unlock()
		}
		leadingBefore = leadingChanged
		for ctx.Err() == nil && b.hasRoom() { // the end of the context also makes room
			proposals := b.next(held)
			if proposals == nil {
				break
			}
			b.send(ctx, proposals)
		}
		b.noteSent()
		b.pacing.rounds.settle()
		select {
		case <-b.wake:
		case e := <-b.finished:
			b.inFlight--
			e.step.end()
			b.bytesInFlight -= e.bytes
			b.largeInFlight = b.largeInFlight && !e.large
		case <-roomChanged:
		case <-leadingChanged:
		case <-ctx.Done():
			b.mu.Lock()
			b.closed = true
			b.endFlows()
			left := b.takeBundles(b.queue.drain())
			b.mu.Unlock()
			for _, p := range left {
				p.answer(nil, ErrStopped)
			}
			b.wg.Wait()
			return
		}
	}
}

// hasRoom reports whether another entry may be in flight. If entries are large, two keep Raft
// busy, and more would only delay the next small command.
func (b *batcher) hasRoom() bool {
	return b.inFlight < min(2, b.maxInFlight) || b.inFlight < b.maxInFlight && b.bytesInFlight < b.maxInFlight*b.entryBytes
}

// next takes the proposals of the next entry from the queue, nil if none is due. While records
// are held, it takes only control commands: one of them may make room.
func (b *batcher) next(held bool) []*proposal {
	b.mu.Lock()
	defer b.mu.Unlock()
	if held {
		return b.queue.nextControl(b.entryBytes)
	}
	if b.inFlight > 0 && b.queue.bytes() < b.entryBytes {
		return nil
	}
	return b.takeBundles(b.queue.next(b.entryBytes, b.largeInFlight))
}

// encode returns the entry of proposals, and those that are in it.
func (b *batcher) encode(proposals []*proposal) (entry []byte, in []*proposal) {
	now := time.Now()
	m := mergers.Get().(*merger)
	defer m.release()
	cmds, in := make([]fsm.Command, 0, len(proposals)), proposals[:0]
	for _, p := range proposals {
		cmd := p.cmd
		if p.bundle != nil {
			var err error
			if cmd, err = m.command(p.tp, p.bundle); err != nil {
				b.log.Error("cannot merge batches that passed the checks; their producers send them again, please report this", "partition", p.tp, "error", err)
				b.startOver(p.tp)
				p.answer(nil, ErrNotLeader)
				continue
			}
			for _, batch := range p.bundle.batches {
				b.observeWait(now.Sub(batch.Proposed))
			}
		}
		cmds, in = append(cmds, cmd), append(in, p)
	}
	return fsm.EncodeEntry(uint32(b.advanceClock(now).Milliseconds()), cmds), in
}

func (b *batcher) send(ctx context.Context, proposals []*proposal) {
	entry, proposals := b.encode(proposals)
	failpoint.Hit(failpoint.ProposeBefore)
	b.outcomes.beginProposal()
	future, term := b.apply(entry)
	failpoint.Hit(failpoint.ProposeAfter)
	sent := sentEntry{bytes: len(entry), large: len(proposals) == 1 && proposals[0].size() > b.entryBytes}
	sent.step = b.beginStep(proposals)
	b.inFlight++
	b.bytesInFlight += sent.bytes
	b.largeInFlight = b.largeInFlight || sent.large
	b.wg.Go(func() {
		defer b.outcomes.endProposal()
		results, err := await(ctx, future)
		undecided := errors.Is(err, raft.ErrLeadershipLost) && term != 0
		if !undecided {
			answer(proposals, entryOutcome{results, err})
			sent.step.await(ctx)
		}
		select {
		case b.finished <- sent:
		case <-ctx.Done():
		}
		if undecided {
			b.resolve(ctx, future.Index(), term, proposals)
		}
	})
}

// raftQueueTimeout bounds how long an entry may wait until Raft takes it.
const raftQueueTimeout = 5 * time.Second

// applyEntry gives an entry to Raft and returns its term, 0 if it is not certain. Only
// Raft's main loop changes the term, and it takes an entry and writes it in one step. So
// if the term is the same before and after, it is the entry's.
func (g *Group) applyEntry(data []byte) (raft.ApplyFuture, uint64) {
	r := g.Raft()
	term := r.CurrentTerm()
	future := r.Apply(data, raftQueueTimeout)
	if r.CurrentTerm() != term {
		term = 0
	}
	return future, term
}

// answer answers the proposals that have no answer yet.
func answer(proposals []*proposal, o entryOutcome) {
	for i, p := range proposals {
		if o.err != nil {
			p.answer(nil, o.err)
		} else {
			p.answer(&o.results[i], nil)
		}
	}
}

// resolve answers an entry whose leader lost leadership after it was in the log. It waits until
// the outcome is known. It answers each proposal no later than its outcomeTimeout or the end of
// the node.
func (b *batcher) resolve(ctx context.Context, index, term uint64, proposals []*proposal) {
	outcome, giveUp := b.outcomes.outcomeOf(index, term)
	defer giveUp()
	for since := time.Now(); ; {
		next := time.Duration(0)
		for _, p := range proposals {
			if left := p.expire(time.Since(since)); left > 0 && (next == 0 || left < next) {
				next = left
			}
		}
		if next == 0 {
			answer(proposals, entryOutcome{err: ErrUnknownOutcome}) // ends the bundles
			return
		}
		select {
		case o := <-outcome:
			answer(proposals, o)
			return
		case <-ctx.Done():
			answer(proposals, entryOutcome{err: ErrUnknownOutcome})
			return
		case <-time.After(next):
		}
	}
}

// await waits for an entry's results. It also ends with the node: at a shutdown Raft does not
// answer entries that wait for its FSM goroutine.
func await(ctx context.Context, future raft.ApplyFuture) ([]fsm.Result, error) {
	answered := make(chan error, 1)
	go func() { answered <- future.Error() }()
	select {
	case err := <-answered:
		if err != nil {
			return nil, proposalError(err)
		}
		results, ok := future.Response().([]fsm.Result)
		if !ok {
			return nil, ErrUnknownOutcome // the state machine stopped before this entry
		}
		return results, nil
	case <-ctx.Done():
		return nil, ErrUnknownOutcome
	}
}

// proposalError returns ErrNotLeader if Raft certainly did not append the entry, else
// ErrUnknownOutcome.
func proposalError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return ErrNotLeader
	}
	return errors.Join(ErrUnknownOutcome, err)
}
