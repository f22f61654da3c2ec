package apply

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// State is a lane's state, as status shows it.
type State string

// The states of a lane:
//
//	opening      the lane has not yet found or created its topic on the broker
//	attaching    the lane connects to the broker, or compares the broker's log with the committed log
//	copying      the lane fetches batches from a peer's broker, because the Raft log no longer holds them
//	ready        the lane appends
//	refused      the broker permanently rejects a committed batch
//	quarantined  the broker's replica differs from the committed log, and is not served
//	rebuilding   the quarantined topic is deleted and created again
//	closed       the topic was deleted, or the node stops
const (
	StateOpening     State = "opening"
	StateConnecting  State = "attaching"
	StateCopying     State = "copying"
	StateReady       State = "ready"
	StateRefused     State = "refused"
	StateQuarantined State = "quarantined"
	StateRebuilding  State = "rebuilding"
	StateClosed      State = "closed"
)

// quarantined reports whether the replica is quarantined, which includes its rebuild.
func (s State) quarantined() bool { return s == StateQuarantined || s == StateRebuilding }

// inactive reports whether the lane takes no batches.
func (s State) inactive() bool { return s.quarantined() || s == StateClosed }

// lane is the worker that applies one partition to the local broker. This struct holds the state that the parts listed below share
// under one lock, and its methods maintain the invariants between them. README.md lists the legal combinations of states and
// flags.
//
//	laneInput      takes committed batches, truncations and snapshots from the feeder (input.go)
//	catchUp        reads the Raft log or a peer's broker while the lane is behind the feeder (catchup.go)
//	worker         the lane's goroutine: retries, backoff, quarantine (worker.go)
//	connection     compares the broker's log with the committed one after connecting (connect.go)
//	pipe           appends, and checks the responses (pipe.go, markers.go)
//	batchReporter  tells other nodes whether the broker has a refused batch (batchstatus.go)
//	laneClients    acknowledges and serves batches ahead of the broker (promise.go, tail.go)
type lane struct {
	a    *Applier
	f    *feeder
	tp   fsm.TP
	name string

	compacted *atomic.Bool // the broker's log may have offset gaps; see topics/compaction.go
	adopted   adoptedLog

	ctx    context.Context
	cancel context.CancelCauseFunc

	mu         sync.Mutex // guards what follows
	shown      laneStatus
	requests   laneRequests
	source     batchSource
	queue      backlog.Queue
	progress   laneProgress
	history    logHistory
	copying    laneCopy
	refusal    laneRefusal
	quarantine laneQuarantine
	start      logStart
	clients    laneClients
}

// laneStatus is the state of a lane. Only the lane's goroutine changes it, except for showRebuilding.
type laneStatus struct {
	state  State
	reason string
	since  time.Time

	attempt Attempt // as in PartitionStatus
}

// newLane returns a lane for the partition that the Raft entry at index created. If part is not nil, the partition was loaded from
// the checkpoint at index instead, and part is its state. f.mu is held.
func newLane(f *feeder, tp fsm.TP, o *fsm.Open, index uint64, part *fsm.Partition) *lane {
	l := &lane{a: f.a, f: f, tp: tp, name: o.Name, compacted: f.a.topics.CompactedMark(o),
		adopted:  adoptedLog{end: o.AdoptedEnd(tp.Partition), unhashed: o.Adopted.Unhashed(tp.Partition), gapsEnd: o.Adopted.GapsEnd(tp.Partition)},
		shown:    laneStatus{state: StateOpening, since: time.Now()},
		requests: newLaneRequests(), source: batchSource{following: true}, queue: backlog.Queue{Group: &f.load, Room: make(chan struct{}, 1)},
		progress: laneProgress{oldest: max(index, 1)}, copying: laneCopy{startIndex: index}, quarantine: laneQuarantine{over: make(chan struct{}, 1)}}
	l.ctx, l.cancel = context.WithCancelCause(f.a.ctx)
	l.clients.tail.Group = &f.load
	l.copying.trust = repair.NewReplicaTrust(tp, repair.TrustStore{Independent: f.a.notes.Independent, Conflicts: f.a.notes.Conflicts})
	q, _ := f.a.notes.Quarantines.Get(tp)
	l.quarantine.pending = q.Reason
	l.history.truncations, _ = f.a.notes.Truncations.Get(tp)
	l.copying.completeIndex, _ = f.a.notes.Copied.Get(tp)
	flatEnd, _ := f.a.notes.Flat.Get(tp)
	l.copying.flatEnd.Store(int64(flatEnd))
	l.copying.keys.due = f.a.notes.UncomparedKeys.Has(tp)
	l.refusal.saved, _ = f.a.notes.Refusals.Get(tp)
	if part == nil && o.Adopted != nil {
		part = o.AdoptedState(tp, f.machine.Recovery)
		l.adopted.state = part
	}
	if part != nil {
		part = l.history.truncations.After(part, index)
		l.progress.prevBatch, l.start.want = lastBatchOf(part), part.LogStart
		l.history.transactions = part.HadTransactions()
	}
	return l
}

// lastBatchOf returns a partition's last batch. If that is unknown, only the offset and the last stable offset are set.
func lastBatchOf(p *fsm.Partition) backlog.Item {
	last := backlog.Known(partlog.Header{Base: p.NextOffset})
	if p.LastBatch.Count > 0 {
		last = backlog.Known(p.LastBatch)
	}
	last.Stable = backlog.KnownStable(p.StableOffset())
	return last
}

// takeServed follows each change of the lane's progress. It removes the waiters whose offset is now visible. l.mu is held; the caller
// notifies them after it releases l.mu.
func (l *lane) takeServed() waiters {
	l.promise()
	if !l.serves() {
		return nil
	}
	l.clients.tail.announce(l.visible())
	return l.clients.waiters.take(l.reaches)
}

// reaches reports whether the lane has come as far as a waiter needs. l.mu is held.
func (l *lane) reaches(w *waiter) bool {
	return w.end <= l.progress.acked || w.takesPromise && w.end <= l.clients.promises.End
}

// blocks reports whether the lane holds back a checkpoint at index, because the broker may be missing a batch of an entry up to
// index. A quarantined replica is not served, so it holds back a checkpoint only for acknowledged batches that no broker may have.
// l.mu is held.
func (l *lane) blocks(index uint64) bool {
	if l.shown.state.quarantined() {
		return l.quarantine.keeps.Index > 0 && l.quarantine.keeps.Index <= index
	}
	return !l.shown.state.inactive() && l.progress.blocks(index)
}

// unblock wakes the flusher if it waited for this lane. l.mu is held.
func (l *lane) unblock() {
	if l.f.checkpoints.blocker.Load() == l && !l.blocks(l.f.checkpoints.blockedAt.Load()) {
		l.a.flusher.nudge()
	}
}

// whenVisible calls w when the lane serves the awaited batch, or with the error that prevents it.
func (l *lane) whenVisible(w waiter) {
	l.mu.Lock()
	err := l.inactiveError()
	if err == nil {
		err = l.history.lost(&w)
	}
	if err == nil && (!l.reaches(&w) || !l.serves()) {
		l.clients.waiters = append(l.clients.waiters, w)
		if !w.takesPromise || w.end <= l.progress.maxQueued { // a batch that is yet to come may be promised, and otherwise does not linger
			l.hurry()
		}
		l.mu.Unlock()
		return
	}
	l.mu.Unlock()
	w.fn(err)
}

// inactiveError returns the error for new waiters of an inactive lane, nil if it is active. l.mu is held.
func (l *lane) inactiveError() error {
	switch {
	case l.shown.state == StateClosed:
		return ErrClosed
	case l.shown.state.quarantined():
		return ErrQuarantined
	}
	return nil
}

// ready reports whether clients may read the broker's replica: it is not known to be wrong, it reaches offset required, and it
// is not still recovering lost records or copying from a peer.
func (l *lane) ready(required int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.progress.acked < required {
		l.hurry()
	}
	return l.isWhole() && l.progress.acked >= required
}

// serves reports whether the broker's replica is a correct prefix of the committed log. It returns false as soon as a batch is
// refused or a quarantine is requested, even before the lane's state changes. l.mu is held.
func (l *lane) serves() bool {
	return l.shown.state == StateReady && l.quarantine.pending == "" && l.refusal.current == nil
}

// setState changes the state, calls the waiters that are now served and announces the change.
func (l *lane) setState(s State, reason string) {
	l.mu.Lock()
	changed := l.shown.state != s && l.shown.state != StateClosed
	if changed {
		l.shown.state, l.shown.since = s, time.Now()
		l.unblock()
		l.clients.tail.wake()
	}
	l.shown.reason, l.shown.attempt = reason, Attempt{}
	var served waiters
	if changed {
		served = l.takeServed()
	}
	l.mu.Unlock()
	served.notify(nil)
	if changed {
		l.a.bump()
	}
}

// showOffline records why the lane cannot serve its partition. forRepair becomes Attempt.ForRepair. If the broker refuses a
// committed batch, the refusal replaces reason, and showOffline returns true.
func (l *lane) showOffline(reason string, forRepair bool) (refused bool) {
	l.mu.Lock()
	s := l.shown.state
	if s == StateReady || s == StateCopying {
		s = StateConnecting
	}
	if refused = l.refusal.current != nil; refused {
		s, reason = StateRefused, l.refusal.current.String()
	}
	l.mu.Unlock()
	l.setState(s, reason) // only the lane's goroutine changes the state

	l.mu.Lock()
	defer l.mu.Unlock()
	l.shown.attempt = Attempt{At: time.Now(), ForRepair: forRepair}
	return refused
}

func (l *lane) status() (oldest uint64, offline *PartitionStatus) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state, reason, since := l.shown.state, l.shown.reason, l.shown.since
	if state == StateReady && l.start.inDoubt() {
		state, since = StateConnecting, l.start.aheadAt.At
		reason = fmt.Sprintf("the broker's log starts at offset %d, and the committed one at %d", l.start.ahead, l.start.want)
	}
	if state == StateReady {
		// The lane is about to reconnect, and oldest is unknown until then.
		if l.progress.compared && !l.requests.restart {
			return l.progress.oldest, nil
		}
		state, reason, since = StateConnecting, "comparing the broker's log with a newer checkpoint", time.Now()
	}
	return l.progress.oldest, l.addSalvage(&PartitionStatus{Topic: l.name, TopicID: l.tp.Topic, Partition: l.tp.Partition,
		State: string(state), Reason: reason, Since: since, Attempt: l.shown.attempt, BatchKept: l.refusal.current != nil && l.refusal.current.Certain})
}

// enqueue queues a batch and wakes the pipe. l.mu is held.
func (l *lane) enqueue(it backlog.Item) {
	l.queue.Push(it)
	l.progress.queue(&it)
	watch.Signal(l.requests.wake)
}

// stopInput drops the queue, detaches from the feeder and cancels the catch-up. Batches that the pipe has taken still count as
// load. l.mu is held.
func (l *lane) stopInput() {
	l.queue.Drop(0)
	l.source.stop()
}

// restartAtCheckpoint makes the lane start over at the newest checkpoint.
func (l *lane) restartAtCheckpoint(why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopInput()
	l.requests.restart = true
	l.requests.interrupt(why)
}

// setCopyError records why the copy from a peer is stalled, empty if it is not.
func (l *lane) setCopyError(why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.copying.err = why
	watch.Signal(l.requests.wake)
}
