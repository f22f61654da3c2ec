package proposer

import (
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// Batch is one producer's batch, from its proposal until its outcome is known.
type Batch struct {
	kafkawire.Part
	// Transaction is nil for a non-transactional batch. Only such batches are merged with others of their partition.
	Transaction *partlog.Transaction
	Proposed    time.Time
	// OutcomeTimeout is how long to wait for the batch's outcome after leadership was lost.
	OutcomeTimeout time.Duration
	// Owner is for the caller's use.
	Owner any
	// Result is set for Sink.Committed.
	Result fsm.PartResult

	// guarded by the proposer's mu
	in    *proposal // nil unless the batch can be withdrawn
	place int       // its index in the merged batch

	delivered bool // its outcome was reported; set only after the proposer took it
}

// Sink receives the outcome of each batch once, unless the batch was withdrawn. Its methods are called from
// other goroutines than the caller's, and must not block.
type Sink interface {
	// Failed reports ErrNotLeader, ErrStopped or ErrUnknownOutcome.
	Failed(b *Batch, err error)
	// Committed reports the batches of one command. The sink owns the slice. It must call stored exactly once, when the local
	// broker has the records or never will. The partition's next batches wait for that call.
	Committed(batches []*Batch, r *fsm.Result, stored func())
}
