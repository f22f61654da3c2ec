package proposer

import (
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// Batch is one producer's batch, from its proposal to its verdict.
type Batch struct {
	kafkawire.Part
	// Transaction is nil for a plain batch. Only plain batches merge.
	Transaction *partlog.Transaction
	Proposed    time.Time
	// OutcomeTimeout is how long it waits for its outcome after leadership was lost.
	OutcomeTimeout time.Duration
	// Owner is the caller's.
	Owner any
	// Result is set for Sink.Committed.
	Result fsm.PartResult

	// guarded by the proposer's mu
	in    *proposal // nil unless the batch can be withdrawn
	place int       // in its merged batch

	answered bool // after the proposer took it
}

// Sink is told what became of batches: of each once, unless it was withdrawn. Its methods are
// called from other goroutines than the caller's, and must not block.
type Sink interface {
	// Failed reports ErrNotLeader, ErrStopped or ErrUnknownOutcome.
	Failed(b *Batch, err error)
	// Committed reports the batches of one command. The sink owns the slice. It must call stored
	// once: when the local broker has what the command appended, or will not get it. The
	// partition's next batches wait for that.
	Committed(batches []*Batch, r *fsm.Result, stored func())
}
