package proposer

import (
	"errors"
	"time"

	"lockstep/fsm"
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

// proposal is a command that waits to be committed.
type proposal struct {
	cmd            fsm.Command
	outcomeTimeout time.Duration
	done           func(fsm.Result, error) // nil once it was called
	tp             fsm.TP                  // set for a partition's records, which stay in order; else zero
	merged         *mergedBatch            // set for producer batches; it builds the command and gets the outcome

	// guarded by the proposer's mu
	queued bool // and not withdrawn
	large  bool // in the queue of large batches
}

// size is about the bytes that the proposal adds to an entry.
func (p *proposal) size() int {
	if p.merged != nil {
		return commandOverhead + p.merged.bytes
	}
	return p.cmd.Size()
}

// deliver reports the outcome, once. r is nil with an error.
func (p *proposal) deliver(r *fsm.Result, err error) {
	switch {
	case p.merged != nil:
		p.merged.deliver(r, err)
	case p.done == nil:
	case err != nil:
		p.done(fsm.Result{}, err)
	default:
		p.done(*r, nil)
	}
}

// expire fails the parts of a proposal whose outcome timeout has passed. It returns the time until the next timeout, 0 if
// nothing is left.
func (p *proposal) expire(waited time.Duration) time.Duration {
	switch {
	case p.merged != nil:
		return p.merged.expire(waited)
	case p.done != nil && waited < p.outcomeTimeout:
		return p.outcomeTimeout - waited
	}
	p.deliver(nil, ErrUnknownOutcome)
	p.done = nil
	return 0
}
