package raftnode

import (
	"context"
	"time"

	"lockstep/fsm"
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
//
// Transactions merge nothing, and each needs several small entries to begin and to end. While they
// bring much data, every entry is followed by the second wait, so that they share entries.

const (
	// busyParts is how many batches an entry must have saved by merging for that.
	busyParts = 4
	// stepTimeout bounds the first wait. A partition in trouble causes it once, and then proposes
	// nothing more.
	stepTimeout = 10 * time.Millisecond
	// The second wait takes at most yieldFactor times as long as the entry did, and longestYield.
	yieldFactor  = 5
	longestYield = 30 * time.Millisecond
	// After an entry with heavyBytes of transactional batches, the group counts as busy for heavyFor.
	heavyBytes = 64 << 10
	heavyFor   = 250 * time.Millisecond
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
	gate gather.Gate
	cpu  gather.CPU

	// owned by the batcher's run
	steps   int       // in flight
	heavyAt time.Time // of the last entry with heavyBytes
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
	r := &b.pacing.rounds
	if parts-bundles < busyParts {
		return r.transactionStep(proposals, time.Now())
	}
	s := &step{left: bundles, done: make(chan struct{}), began: time.Now(), timeout: b.pacing.stepTimeout, rounds: r}
	r.steps++
	if r.cpu.Short() {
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

// transactionStep returns a step that waits for no broker, nil unless transactions keep the group busy.
func (r *rounds) transactionStep(proposals []*proposal, now time.Time) *step {
	bytes := 0
	for _, p := range proposals {
		if p.cmd.Kind == fsm.KindAppendInTransaction {
			bytes += p.size()
		}
	}
	if bytes >= heavyBytes {
		r.heavyAt = now
	}
	if now.Sub(r.heavyAt) > heavyFor {
		return nil
	}
	r.steps++
	return &step{began: now, rounds: r}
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
	s.rounds.cpu.Await(ctx, min(yieldFactor*time.Since(s.began), longestYield))
	s.rounds.gate.Sweep(ctx)
}

// end is called by the batcher's run when the entry is no longer in flight.
func (s *step) end() {
	if s != nil {
		s.rounds.steps--
	}
}
