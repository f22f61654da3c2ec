package raftnode

import (
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/testkit/failpoint"
	"lockstep/kafkawire"
)

// Batch is one producer's batch, from its proposal to its verdict.
type Batch struct {
	kafkawire.Part
	// Transaction is nil for a plain batch. Only plain batches merge.
	Transaction *fsm.Transaction
	Proposed    time.Time
	// OutcomeTimeout is how long it waits for its outcome after leadership was lost.
	OutcomeTimeout time.Duration
	// Owner is the proposer's.
	Owner any
	// Result is set for Sink.Committed.
	Result fsm.PartResult

	// guarded by the batcher's mu
	in    *proposal // nil unless the batch can be withdrawn
	place int       // in its bundle

	answered bool // after the batcher took it
}

// Sink is told what became of batches: of each once, unless it was withdrawn. Its methods are
// called from other goroutines than the proposer's, and must not block.
type Sink interface {
	// Failed reports ErrNotLeader, ErrStopped or ErrUnknownOutcome.
	Failed(b *Batch, err error)
	// Committed reports the batches of one command. The sink owns the slice. It must call stored
	// once: when the local broker has what the command appended, or will not get it. The
	// partition's next batches wait for that.
	Committed(batches []*Batch, r *fsm.Result, stored func())
}

// bundle is neighbours among a partition's batches that become one command.
type bundle struct {
	sink    Sink
	batches []*Batch // nil where one was withdrawn
	left    int      // that were not
	bytes   int      // of those
	plan    kafkawire.Plan

	flow     *flow
	released bool   // it counts as under way
	stored   func() // set when the batcher takes it
	step     *step  // nil unless the next entry waits for it

	began, committed time.Time
	heldUp           time.Duration // by the broker, before it was released
}

// commandOverhead is more than a command adds to its parts.
const commandOverhead = 160

func (u *bundle) add(p *proposal, b *Batch) {
	b.in, b.place = p, len(u.batches)
	u.batches = append(u.batches, b)
	u.left++
	u.bytes += b.Size()
	u.plan.Add(&b.Part)
}

func (u *bundle) remove(b *Batch) {
	u.batches[b.place], b.in = nil, nil
	u.left--
	u.bytes -= b.Size()
}

// take ends the time in which batches join and leave. Called with the batcher's mu held.
func (u *bundle) take() {
	kept := u.batches[:0]
	for _, b := range u.batches {
		if b != nil {
			b.in = nil
			kept = append(kept, b)
		}
	}
	u.batches = kept
}

// merger builds the commands of one entry. Its memory is used again once the entry is encoded.
type merger struct {
	mem   []byte
	parts []*kafkawire.Part
}

var mergers = sync.Pool{New: func() any { return new(merger) }}

func (m *merger) release() {
	m.mem = m.mem[:0]
	mergers.Put(m)
}

// command returns a bundle's command. A lone batch stays as it came.
func (m *merger) command(tp fsm.TP, u *bundle) (cmd fsm.Command, err error) {
	if b := u.batches[0]; b.Transaction != nil {
		return fsm.AppendInTransactionCommand(tp, *b.Transaction, b.Batch), nil
	}
	if len(u.batches) == 1 {
		return fsm.AppendCommand(tp, u.batches[0].Batch), nil
	}
	m.parts = m.parts[:0]
	for _, b := range u.batches {
		m.parts = append(m.parts, &b.Part)
	}
	defer clear(m.parts)
	cmd, m.mem, err = fsm.MergedCommand(m.mem, tp, m.parts)
	failpoint.Hit(failpoint.MergeAfter)
	return cmd, err
}

// answer answers the batches that have no answer yet.
func (u *bundle) answer(r *fsm.Result, err error) {
	open, before := u.batches[:0], int64(0)
	for i, b := range u.batches {
		if err == nil {
			b.Result = r.Part(i, before)
			before += int64(b.Batch.Count())
		}
		if !b.answered {
			open = append(open, b)
		}
	}
	if u.batches = nil; err == nil {
		u.committed = time.Now()
		u.sink.Committed(open, r, u.stored)
		return
	}
	u.stored()
	for _, b := range open {
		u.sink.Failed(b, err)
	}
}

// expire answers the batches that have waited long enough for their outcome. It returns the time
// until the next one has, 0 if none is left.
func (u *bundle) expire(waited time.Duration) (next time.Duration) {
	for _, b := range u.batches {
		switch left := b.OutcomeTimeout - waited; {
		case b.answered:
		case left <= 0:
			b.answered = true
			u.sink.Failed(b, ErrUnknownOutcome)
		case next == 0 || left < next:
			next = left
		}
	}
	return next
}
