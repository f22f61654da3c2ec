package apply

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/replicastate"
)

// lane is the worker that applies one partition to the local broker. Its goroutine runs through the phases in worker.go, and each phase
// keeps its own state. This struct has what outlives a phase, and what other goroutines need to see.
type lane struct {
	a    *Applier
	f    *feeder
	tp   fsm.TP
	name string

	compacted *atomic.Bool // the broker's log may have offset gaps; see topics/compaction.go
	adopted   adoptedLog

	ctx    context.Context
	cancel context.CancelCauseFunc

	// These synchronize themselves. Their locks may be taken while mu is held.
	start   logStart
	readers tailReaders
	copied  copyNotes

	mu laneLock // guards laneState; taken to change it, and by view
	laneState
}

// laneState is the part of a lane whose fields must agree with each other. Code that only reads it takes a copy from view.
type laneState struct {
	phase     phase
	condition laneCondition
	requests  laneRequests
	cursor    batchCursor
	queue     backlog.Queue
	progress  laneProgress
	history   logHistory
	refusal   laneRefusal
}

// laneCondition is the state of a lane's replica, with a reason for operators. A lane is Opening, Connecting, Copying, Ready, Refused,
// Quarantined, Rebuilding or Closed, and GroupStatus.Table tells more states apart. Only the lane's goroutine changes it, except for showRebuilding.
type laneCondition struct {
	state  replicastate.State
	reason string
	since  time.Time

	attempt Attempt // as in PartitionStatus
}

// newLane returns a lane for the partition that the Raft entry at index created. If part is not nil, the partition was loaded from
// the checkpoint at index instead, and part is its state. f.mu is held.
func newLane(f *feeder, tp fsm.TP, o *fsm.Open, index uint64, part *fsm.Partition) *lane {
	l := &lane{a: f.a, f: f, tp: tp, name: o.Name, compacted: f.a.topics.CompactedMark(o)}
	l.adopted = adoptedLog{end: o.AdoptedEnd(tp.Partition), unhashed: o.Adopted.Unhashed(tp.Partition), gapsEnd: o.Adopted.GapsEnd(tp.Partition)}
	l.ctx, l.cancel = context.WithCancelCause(f.a.ctx)
	l.laneState = laneState{
		phase:     detached{},
		condition: laneCondition{state: replicastate.Opening, since: time.Now()},
		requests:  newLaneRequests(),
		cursor:    batchCursor{source: fromFeeder},
		queue:     backlog.Queue{Group: &f.load, Room: make(chan struct{}, 1)},
		progress:  laneProgress{oldest: max(index, 1), startIndex: index},
	}

	q, _ := f.a.notes.Quarantines.Get(tp)
	l.requests.quarantine = q.Reason
	l.history.truncations, _ = f.a.notes.Truncations.Get(tp)
	l.refusal.saved, _ = f.a.notes.Refusals.Get(tp)
	l.copied.load(f.a.notes, tp)

	if part == nil && o.Adopted != nil {
		part = o.AdoptedState(tp, f.machine.Recovery)
		l.adopted.state = part
	}
	if part != nil {
		part = l.history.truncations.After(part, index)
		l.progress.prevBatch = backlog.LastOf(part)
		l.start.want = part.LogStart
		l.history.transactions = part.HadTransactions()
	}
	return l
}

// view returns a consistent copy of the lane's state. The copy is shallow, so the caller must not look into the queued batches, the
// waiters, the votes or a *following.
func (l *lane) view() *laneState {
	s := l.copyState() // the copy stays on the caller's stack, because this function is inlined
	return &s
}

func (l *lane) copyState() laneState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.laneState
}

// acked returns the offset below which the broker is verified to have every batch. Only the lane's goroutine changes it.
func (l *lane) acked() int64 { return l.view().progress.acked }

// inactive reports whether the lane takes no batches.
func (s *laneState) inactive() bool {
	return s.condition.state.IsQuarantined() || s.condition.state == replicastate.Closed
}

// serves reports whether the broker's replica is a correct prefix of the committed log. It returns false as soon as a batch is
// refused or a quarantine is requested, even before the lane's state changes.
func (s *laneState) serves() bool {
	return s.condition.state == replicastate.Ready && s.requests.quarantine == "" && s.refusal.current == nil
}

// isWhole reports whether the broker serves the partition, and has all that it ever had.
func (l *lane) isWhole(s *laneState) bool {
	return s.serves() && s.progress.acked >= s.progress.required && !l.start.get().inDoubt()
}

// ready reports whether clients may read the broker's replica: it is not known to be wrong, it reaches offset required, and it
// is not still recovering lost records or copying from a peer.
func (l *lane) ready(required int64) bool {
	s := l.view()
	if s.progress.acked < required {
		l.hurry(s)
		return false
	}
	return l.isWhole(s)
}

// mayLack reports whether the broker may be missing a batch of an entry up to index.
func (s *laneState) mayLack(index uint64) bool {
	return !s.compared() || s.progress.oldest > 0 && s.progress.oldest <= index
}

// blocks reports whether the lane holds back a checkpoint at index. A quarantined replica is not served, so it does so only for
// acknowledged batches that no broker may have.
func (s *laneState) blocks(index uint64) bool {
	if q := s.quarantine(); q != nil {
		return q.keepsEntry(index)
	}
	return s.condition.state != replicastate.Closed && s.mayLack(index)
}

// unblock wakes the flusher if it waited for this lane. l.mu is held.
func (l *lane) unblock() {
	if l.f.checkpoints.blocker.Load() == l && !l.blocks(l.f.checkpoints.blockedAt.Load()) {
		l.a.flusher.nudge()
	}
}

// status returns laneProgress.oldest, and a status unless the partition is ready.
func (l *lane) status() (oldest uint64, offline *PartitionStatus) {
	s := l.view()
	condition := s.condition
	if condition.state == replicastate.Ready {
		switch start := l.start.get(); {
		case start.inDoubt():
			condition.since = start.aheadAt.At
			condition.reason = fmt.Sprintf("the broker's log starts at offset %d, and the committed one at %d", start.ahead, start.want)
		case s.compared() && !s.requests.restart:
			return s.progress.oldest, nil
		default: // the lane is about to reconnect, and oldest is unknown until then
			condition.since = time.Now()
			condition.reason = "comparing the broker's log with a newer checkpoint"
		}
		condition.state = replicastate.Connecting
	}

	offline = &PartitionStatus{Topic: l.name, TopicID: l.tp.Topic, Partition: l.tp.Partition, State: condition.state, Reason: condition.reason,
		Since: condition.since, Attempt: condition.attempt, BatchKept: s.refusal.current != nil && s.refusal.current.Certain}
	l.addSalvage(s, offline)
	return s.progress.oldest, offline
}
