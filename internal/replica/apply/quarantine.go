package apply

import (
	"context"
	"sync/atomic"

	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
)

// quarantine is the phase of a lane whose replica differs from the committed log. The replica is neither written nor served. Any
// goroutine may use this struct.
type quarantine struct {
	index         uint64        // the broker has no batch from Raft entries after it; 0: unknown
	keeps         store.Kept    // the Raft log is kept from this batch on; see kept.go
	released      atomic.Bool   // keeps counts no longer
	over          chan struct{} // ends the quarantine; capacity 1
	stopExamining func()
}

// quarantineError returns the error that begins a requested quarantine, or nil.
func (r *laneRequests) quarantineError() error {
	if r.quarantine == "" {
		return nil
	}
	return &repair.QuarantineError{Reason: r.quarantine}
}

// startQuarantine takes the partition out of service on this node, because the broker's replica is wrong. Any goroutine
// may call it; the first reason counts. It returns at once: the lane stops serving, and its goroutine does the rest.
func (l *lane) startQuarantine(reason string) {
	l.mu.Lock()
	if l.requests.quarantine == "" && !l.inactive() {
		l.requests.quarantine = reason
	}
	if err := l.requests.quarantineError(); err != nil {
		l.requests.interrupt(err)
	}
	l.mu.Unlock()
	l.a.bump()
}

// waitInQuarantine stores the quarantine, and waits until it ends. It reports false when the lane is stopped.
func (w *worker) waitInQuarantine(reason string) bool {
	l := w.l
	stored, known, err := l.a.notes.Quarantines.Begin(l.tp, reason, l.f.newestDispatched(), l.mustKeep()) // persist before publishing
	if err != nil {
		l.a.log.Error("cannot store that a partition is quarantined, so a restart forgets it: check the disk of data_dir",
			"partition", l.tp, "error", err)
	}
	if !known {
		l.a.countPath(PathQuarantine)
	}
	l.a.log.Error("partition quarantined on this node: not served until it is rebuilt",
		"topic", l.name, "partition", l.tp.Partition, "group", l.f.id, "reason", reason)

	examining, stopExamining := context.WithCancel(l.ctx)
	defer stopExamining()
	q := &quarantine{index: stored.From, keeps: stored.Keeps, over: make(chan struct{}, 1), stopExamining: stopExamining}
	w.p.forgetBatches()
	l.stopServing(q, laneCondition{state: replicastate.Quarantined, reason: reason}, ErrQuarantined)
	l.noteKept(q)
	l.examine(examining, reason)

	select {
	case <-q.over:
	case <-l.ctx.Done():
		return false
	}

	w.p.renewAttempts()
	w.p.startOver()
	l.start.acceptWaiters() // first, so that nobody gets ErrQuarantined from a lane that shows another state
	l.enter(detached{}, laneCondition{state: replicastate.Opening})
	return true
}

// endQuarantine ends a quarantine: the lane reconnects, from the newest checkpoint. Any goroutine may call it. If the lane is not
// quarantined, it does nothing.
func (l *lane) endQuarantine() {
	if q := l.view().quarantine(); q != nil {
		watch.Signal(q.over)
	}
}

// showRebuilding shows that a quarantined lane's topic is being rebuilt.
func (l *lane) showRebuilding() {
	l.mu.Lock()
	if q := l.quarantine(); q != nil {
		q.stopExamining()
		l.setPhase(q, laneCondition{state: replicastate.Rebuilding, reason: l.condition.reason})
	}
	l.mu.Unlock()
	l.a.bump()
}
