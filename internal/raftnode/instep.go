package raftnode

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"lockstep/internal/gather"
)

// An entry costs three fsyncs and three requests to brokers, however little it holds. So after an
// entry with many small batches, the next one waits for two things:
//
//   - Until the leader's broker has this one. Otherwise a group's partitions take turns, each
//     with entries and requests of its own.
//   - While other threads wait for this CPU. The entry would only take its time from them, and
//     more batches arrive meanwhile. With a CPU to spare, there is no such wait.
//
// While CPU is short, the requests that arrive in that time are not even read (package gather).

const (
	// busyParts is how many batches an entry must have saved by merging for that.
	busyParts = 4
	// stepTimeout bounds the first wait. A partition in trouble causes it once, and then proposes
	// nothing more.
	stepTimeout = 10 * time.Millisecond
	// The second wait takes at most yieldFactor times as long as the entry did, and longestYield.
	yieldFactor  = 3
	longestYield = 20 * time.Millisecond
	// quickYield is less than another thread's turn takes. After quickYields of them in a row,
	// nobody waits.
	quickYield  = 40 * time.Microsecond
	quickYields = 3
	// shortFor is how long CPU counts as short after a wait for it. Each change costs a system call
	// for every connection.
	shortFor = 100 * time.Millisecond
)

// step is the bundles of an entry that the broker lacks. The batcher's mu guards left.
type step struct {
	left    int
	done    chan struct{}
	began   time.Time
	timeout time.Duration
	rounds  *rounds
}

// rounds decides when a group's producers are read in rounds.
type rounds struct {
	gate   gather.Gate
	waited atomic.Pointer[time.Time] // for the CPU, last; nil: never
	steps  int                       // in flight; owned by the batcher's run
}

// Gate returns where the group's producers wait for their round.
func (g *Group) Gate() *gather.Gate { return &g.batcher.pacing.rounds.gate }

// settle opens the gate if no step will sweep it.
func (r *rounds) settle() {
	if r.steps == 0 {
		r.gate.Open()
	}
}

// beginStep returns what the next entry waits for, nil if it need not.
func (b *batcher) beginStep(proposals []*proposal) *step {
	bundles, parts := 0, 0
	for _, p := range proposals {
		if p.bundle != nil {
			bundles, parts = bundles+1, parts+len(p.bundle.batches)
		}
	}
	if parts-bundles < busyParts {
		return nil
	}
	r := &b.pacing.rounds
	s := &step{left: bundles, done: make(chan struct{}), began: time.Now(), timeout: b.pacing.stepTimeout, rounds: r}
	r.steps++
	if last := r.waited.Load(); last != nil && s.began.Sub(*last) < shortFor {
		r.gate.Close()
	} else {
		r.gate.Open()
	}
	for _, p := range proposals {
		if p.bundle != nil {
			p.bundle.step = s
		}
	}
	return s
}

func (s *step) noteStored() {
	if s == nil {
		return
	}
	if s.left--; s.left == 0 {
		close(s.done)
	}
}

// await is called when the entry is answered.
func (s *step) await(ctx context.Context) {
	if s == nil {
		return
	}
	limit := time.NewTimer(s.timeout)
	defer limit.Stop()
	select {
	case <-s.done:
	case <-limit.C:
	case <-ctx.Done():
		return
	}
	if yieldWhileBusy(min(yieldFactor*time.Since(s.began), longestYield), yieldCPU) {
		s.rounds.waited.Store(new(time.Now()))
	}
	s.rounds.gate.Sweep(ctx)
}

// end is called by the batcher's run when the entry is no longer in flight.
func (s *step) end() {
	if s != nil {
		s.rounds.steps--
	}
}

// yieldWhileBusy lets others run until nobody wants to, or the time is over. It reports whether
// anybody did.
func yieldWhileBusy(most time.Duration, yield func()) (busy bool) {
	last := time.Now()
	for quick, end := 0, last.Add(most); quick < quickYields && last.Before(end); {
		runtime.Gosched()
		yield()
		now := time.Now()
		if quick++; now.Sub(last) >= quickYield {
			quick, busy = 0, true
		}
		last = now
	}
	return busy
}
