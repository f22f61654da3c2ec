package proposer

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/futures"
)

// recentResults caps the cached results of applied entries, which proposals in flight may still look up.
const recentResults = 1 << 14

// entryOutcome is what happened to an entry.
type entryOutcome struct {
	results []fsm.Result
	err     error // ErrNotLeader: certainly not committed; or ErrUnknownOutcome
}

// Outcomes reports what happened to an entry whose leader lost leadership before Raft completed its future. The
// state machine sees every committed entry in order. An entry is committed if and only if the applied entry at
// its index has the same term (Raft section 5.3, log matching). The zero value is ready. Any goroutine may call
// its methods.
type Outcomes struct {
	mu          sync.Mutex     // guards what follows
	inFlight    int            // proposals that may still look up their outcome
	recent      []appliedEntry // entries applied while inFlight was above 0, in order
	resultCount int            // results in recent
	unknownUpTo uint64         // outcomes up to here are unknown, unless they are in recent
	lastIndex   uint64         // of the newest entry with commands, or of a snapshot
	waiting     []outcomeWaiter
}

type appliedEntry struct {
	index, term uint64
	results     []fsm.Result
}

type outcomeWaiter struct {
	index, term uint64
	deliver     chan<- entryOutcome // capacity 1
}

// beginProposal must be called before an entry is given to Raft. Its index is then above every
// entry applied so far. endProposal must be called when its outcome is no longer needed.
func (o *Outcomes) beginProposal() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.inFlight++
}

func (o *Outcomes) endProposal() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.inFlight--
	if o.inFlight == 0 {
		o.recent = nil
		o.resultCount = 0
	}
}

// outcomeOf returns a channel that receives the outcome of an entry, and a function that gives
// up. Call it between beginProposal and endProposal.
func (o *Outcomes) outcomeOf(index, term uint64) (<-chan entryOutcome, func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	ch := make(chan entryOutcome, 1)
	for _, a := range o.recent {
		if a.index == index {
			ch <- a.outcomeIn(term)
			return ch, func() {}
		}
	}
	switch {
	case index <= o.unknownUpTo:
		ch <- entryOutcome{err: ErrUnknownOutcome}
	case index <= o.lastIndex:
		ch <- entryOutcome{err: ErrNotLeader} // the entry there has no commands
	default:
		o.waiting = append(o.waiting, outcomeWaiter{index, term, ch})
	}
	return ch, func() { o.forget(ch) }
}

// weight is the entry's memory, counted in results.
func (a appliedEntry) weight() int {
	const partsInResult = 16
	n := 1 + len(a.results)
	for i := range a.results {
		n += len(a.results[i].Parts) / partsInResult
	}
	return n
}

func (a appliedEntry) outcomeIn(term uint64) entryOutcome {
	if a.term != term {
		return entryOutcome{err: ErrNotLeader}
	}
	return entryOutcome{results: a.results}
}

func (o *Outcomes) forget(ch chan<- entryOutcome) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting = slices.DeleteFunc(o.waiting, func(w outcomeWaiter) bool { return w.deliver == ch })
}

// NoteApplied is called by Raft's FSM goroutine for every entry with commands.
func (o *Outcomes) NoteApplied(index, term uint64, results []fsm.Result) {
	a := appliedEntry{index, term, results}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastIndex = a.index
	if o.inFlight > 0 {
		o.recent = append(o.recent, a)
		o.resultCount += a.weight()
		for o.resultCount > recentResults && len(o.recent) > 1 {
			o.unknownUpTo = o.recent[0].index
			o.resultCount -= o.recent[0].weight()
			o.recent = o.recent[1:]
		}
	}
	o.deliverUpTo(a.index, func(w outcomeWaiter) entryOutcome {
		if w.index < a.index {
			return entryOutcome{err: ErrNotLeader} // an entry without commands took its place
		}
		return a.outcomeIn(w.term)
	})
}

// NoteRestored is called for a leader's snapshot. The outcomes of the entries that it replaces become unknown.
func (o *Outcomes) NoteRestored(index uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastIndex = max(o.lastIndex, index)
	o.unknownUpTo = max(o.unknownUpTo, index)
	o.deliverUpTo(index, func(outcomeWaiter) entryOutcome { return entryOutcome{err: ErrUnknownOutcome} })
}

// deliverUpTo delivers the outcomes of the entries up to index. Called with o.mu held.
func (o *Outcomes) deliverUpTo(index uint64, say func(outcomeWaiter) entryOutcome) {
	var left []outcomeWaiter
	for _, w := range o.waiting {
		if w.index > index {
			left = append(left, w)
			continue
		}
		w.deliver <- say(w)
	}
	o.waiting = left
}

// deliver reports the outcome to the proposals that have none yet.
func deliver(proposals []*proposal, o entryOutcome) {
	for i, p := range proposals {
		if o.err != nil {
			p.deliver(nil, o.err)
		} else {
			p.deliver(&o.results[i], nil)
		}
	}
}

// resolve waits for the outcome of an entry whose leader lost leadership after appending it. Each proposal gets
// a result no later than its outcomeTimeout or the node's shutdown.
func (pr *Proposer) resolve(ctx context.Context, index, term uint64, proposals []*proposal) {
	outcome, giveUp := pr.cfg.Outcomes.outcomeOf(index, term)
	defer giveUp()
	for since := time.Now(); ; {
		next := time.Duration(0)
		for _, p := range proposals {
			if left := p.expire(time.Since(since)); left > 0 && (next == 0 || left < next) {
				next = left
			}
		}
		if next == 0 {
			deliver(proposals, entryOutcome{err: ErrUnknownOutcome}) // releases the merged batches' in-flight slots
			return
		}
		select {
		case o := <-outcome:
			deliver(proposals, o)
			return
		case <-ctx.Done():
			deliver(proposals, entryOutcome{err: ErrUnknownOutcome})
			return
		case <-time.After(next):
		}
	}
}

// await waits for an entry's results. It also ends with the node.
func await(ctx context.Context, future raft.ApplyFuture) ([]fsm.Result, error) {
	if err := futures.Await(ctx, func() raft.Future { return future }); err != nil {
		if ctx.Err() != nil {
			return nil, ErrUnknownOutcome
		}
		return nil, proposalError(err)
	}

	results, ok := future.Response().([]fsm.Result)
	if !ok {
		return nil, ErrUnknownOutcome // the state machine stopped before this entry
	}
	return results, nil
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
