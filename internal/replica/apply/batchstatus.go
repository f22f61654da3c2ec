package apply

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/replicastate"
)

// These values say whether a node's broker has a batch. A node whose broker refuses a batch asks the other nodes about it.
const (
	BatchUnknown = "unknown" // unknown now: ask again
	BatchPresent = "held"    // the broker has the batch, and its log matches the committed log
	BatchRefused = "refused" // the broker refuses it, and has no later batch
	BatchMissing = "lacks"   // the broker never got it, and has no later batch
)

// Batch identifies a committed batch. After a truncation another batch may have the same
// offset, so Index is the batch's Raft entry; 0 from a node that does not send it.
type Batch struct {
	TP     fsm.TP `json:"tp"`
	Offset int64  `json:"offset"`
	Index  uint64 `json:"index,omitempty"`
}

func (b Batch) matches(r *Refusal) bool {
	return r.Offset == b.Offset && (b.Index == 0 || r.Index == b.Index)
}

func (b Batch) truncatedBy(c backlog.Truncation) bool {
	return b.Index != 0 && b.Index < c.Index && b.Offset >= c.Offset
}

// BatchStatus reports whether the local broker has a batch. voteFor is the node that asks for a truncation vote, 0 for
// none.
//
// A truncation must not remove a batch that was acknowledged to a client. But a lane retries a refused batch,
// because an operator may have changed the broker's settings. If a retry succeeded after this node reported
// "refused", the batch could be acknowledged and then truncated. So the node that wants to truncate asks for a
// vote. A lane that reports "refused" then stops retrying, and one in the middle of a retry reports "unknown".
// Each asking node gets its own vote, which only that node can release.
//
// A certain batch may have been acknowledged although no broker has it, so a node that knows the batch to be one never votes.
//
// Votes are kept in memory only. A restart also disconnects all waiting clients. After it, this node responds to
// clients about that batch only as the leader of a later term. Such a leader has either applied the truncation, or the
// truncation was never committed.
func (a *Applier) BatchStatus(b Batch, voteFor int32) string {
	l := a.lane(b.TP)
	if l == nil {
		return BatchUnknown
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hurry(&l.laneState)
	return batchReporter{l, &l.laneState}.batchStatus(b, voteFor)
}

// batchReporter tells other nodes whether a lane's broker has a refused batch. To give a vote, the lane's mu must be held.
type batchReporter struct {
	l *lane
	*laneState
}

func (r batchReporter) batchStatus(b Batch, voteFor int32) string {
	switch {
	case r.requests.quarantine != "" || r.condition.state == replicastate.Closed:
		return BatchUnknown
	case slices.ContainsFunc(r.history.truncations, b.truncatedBy):
		return BatchUnknown // the asking node has not read the truncation yet
	case r.quarantine() != nil:
		index := r.quarantine().index
		if index == 0 || b.Index <= index || !r.addVote(b, voteFor, true) {
			return BatchUnknown
		}
		return BatchMissing
	case r.progress.acked > b.Offset:
		return BatchPresent
	case r.progress.maxAcked > b.Offset:
		return BatchUnknown // the broker lost a batch that a client may have seen
	case r.refusal.current != nil && b.matches(r.refusal.current) && r.addVote(b, voteFor, true):
		return BatchRefused
	case r.neverHad(b) && r.addVote(b, voteFor, false):
		return BatchMissing
	}
	return BatchUnknown
}

// neverHad reports whether the broker never got the batch nor a later one, in this process or before. There are two cases: a
// leader's snapshot replaced the batch's entry, and the batch has not been copied from a peer since; or the broker refused the
// batch and has not accepted it since. In both cases no client got an acknowledgement from this node or read the batch here. The
// lane must have compared the broker's log end, and no copy may have reached the batch.
func (r batchReporter) neverHad(b Batch) bool {
	if !r.compared() || r.progress.target <= b.Offset || r.progress.maxQueued > b.Offset {
		return false
	}
	skipped := b.Index > r.l.copied.completeIndex.Load() && r.l.f.log.Never(b.Index)
	return skipped || r.refusal.saved != nil && Batch(r.refusal.saved.Batch) == b
}

// rememberedRefusal returns the batch that the broker refused before a restart and still does not have, or nil. If all Raft logs
// have been trimmed past that batch, no broker is offered it again. The stored refusal is then the only way to get the batch
// truncated.
func (r batchReporter) rememberedRefusal() *Refusal {
	t := r.refusal.saved
	if t == nil || t.Details == nil || slices.ContainsFunc(r.history.truncations, Batch(t.Batch).truncatedBy) || !r.neverHad(Batch(t.Batch)) {
		return nil
	}
	return &Refusal{Group: r.l.f.id, TP: r.l.tp, Topic: r.l.name, Index: t.Index, Offset: t.Offset, Sequence: t.Details.Sequence,
		Hash: t.Details.Hash, Code: t.Details.Code, Message: t.Details.Message, Since: r.condition.since, Certain: t.Details.Certain}
}

// addVote grants a truncation vote to the node with id to, or to nobody if to is 0. It returns false if the batch is certain, or
// if the vote must pause appends, but an attempt to append is in progress.
func (r batchReporter) addVote(b Batch, to int32, pauses bool) bool {
	if to == 0 {
		return true
	}
	if r.mayBeAcknowledged(b) || pauses && r.requests.cancelAttempt != nil {
		return false
	}
	r.refusal.votes.Add(to, b.Offset, b.Index, pauses)
	return true
}

// mayBeAcknowledged reports whether this node has promised a batch, or knows that another may have.
func (r batchReporter) mayBeAcknowledged(b Batch) bool {
	saved := r.refusal.saved // it is set whenever a refusal begins
	return b.Offset < r.progress.promised || saved.IsCertain() && saved.Offset == b.Offset
}

// ReleaseVote releases the truncation vote of a node that will not truncate. Once no vote is left, the lane continues.
func (a *Applier) ReleaseVote(tp fsm.TP, to int32) {
	if l := a.lane(tp); l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.refusal.votes, to)
	}
}
