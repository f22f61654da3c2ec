package raftnode

import (
	"slices"
	"sync"

	"lockstep/fsm"
)

// recentResults limits the results that are kept for proposers that may still ask.
const recentResults = 1 << 14

// entryOutcome is what happened to an entry.
type entryOutcome struct {
	results []fsm.Result
	err     error // ErrNotLeader: certainly not committed; or ErrUnknownOutcome
}

// outcomeTracker reports what happened to an entry whose leader lost leadership before Raft
// answered. The state machine sees every committed entry in order. An entry is committed if and
// only if the applied entry at its index has the same term (Raft section 5.3, log matching).
// Any goroutine may call its methods.
type outcomeTracker struct {
	mu          sync.Mutex     // guards what follows
	inFlight    int            // proposals that may still ask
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
	answer      chan<- entryOutcome // capacity 1
}

// beginProposal must be called before an entry is given to Raft. Its index is then above every
// entry applied so far. endProposal must be called when its outcome is no longer needed.
func (t *outcomeTracker) beginProposal() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inFlight++
}

func (t *outcomeTracker) endProposal() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inFlight--; t.inFlight == 0 {
		t.recent, t.resultCount = nil, 0
	}
}

// outcomeOf returns a channel that receives the outcome of an entry, and a function that gives
// up. Call it between beginProposal and endProposal.
func (t *outcomeTracker) outcomeOf(index, term uint64) (<-chan entryOutcome, func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	ch := make(chan entryOutcome, 1)
	for _, a := range t.recent {
		if a.index == index {
			ch <- a.outcomeIn(term)
			return ch, func() {}
		}
	}
	switch {
	case index <= t.unknownUpTo:
		ch <- entryOutcome{err: ErrUnknownOutcome}
	case index <= t.lastIndex:
		ch <- entryOutcome{err: ErrNotLeader} // the entry there has no commands
	default:
		t.waiting = append(t.waiting, outcomeWaiter{index, term, ch})
	}
	return ch, func() { t.forget(ch) }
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

func (t *outcomeTracker) forget(ch chan<- entryOutcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting = slices.DeleteFunc(t.waiting, func(w outcomeWaiter) bool { return w.answer == ch })
}

// noteApplied is called by Raft's FSM goroutine for every entry with commands.
func (t *outcomeTracker) noteApplied(a appliedEntry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastIndex = a.index
	if t.inFlight > 0 {
		t.recent = append(t.recent, a)
		t.resultCount += a.weight()
		for t.resultCount > recentResults && len(t.recent) > 1 {
			t.unknownUpTo = t.recent[0].index
			t.resultCount -= t.recent[0].weight()
			t.recent = t.recent[1:]
		}
	}
	t.answerUpTo(a.index, func(w outcomeWaiter) entryOutcome {
		if w.index < a.index {
			return entryOutcome{err: ErrNotLeader} // an entry without commands took its place
		}
		return a.outcomeIn(w.term)
	})
}

// noteRestored is called for a leader's snapshot. The entries that it replaces are not known.
func (t *outcomeTracker) noteRestored(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastIndex, t.unknownUpTo = max(t.lastIndex, index), max(t.unknownUpTo, index)
	t.answerUpTo(index, func(outcomeWaiter) entryOutcome { return entryOutcome{err: ErrUnknownOutcome} })
}

// answerUpTo answers those that wait for an entry up to index. Called with t.mu held.
func (t *outcomeTracker) answerUpTo(index uint64, say func(outcomeWaiter) entryOutcome) {
	var left []outcomeWaiter
	for _, w := range t.waiting {
		if w.index > index {
			left = append(left, w)
			continue
		}
		w.answer <- say(w)
	}
	t.waiting = left
}
