package apply

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
)

// State is a lane's state, as status shows it.
type State string

// The states of a lane:
//
//	opening      the broker does not have the topic yet
//	attaching    the broker's log is being compared with the committed log
//	copying      the broker lacks batches that the Raft log no longer holds
//	ready        the lane appends
//	refused      the broker permanently rejects a committed batch
//	quarantined  the broker's copy is wrong
//	rebuilding   the quarantined topic is deleted and created again
//	closed       the topic was deleted, or the node stops
const (
	StateOpening     State = "opening"
	StateAttaching   State = "attaching"
	StateCopying     State = "copying"
	StateReady       State = "ready"
	StateRefused     State = "refused"
	StateQuarantined State = "quarantined"
	StateRebuilding  State = "rebuilding"
	StateClosed      State = "closed"
)

// quarantined reports whether the lane waits in quarantine.
func (s State) quarantined() bool { return s == StateQuarantined || s == StateRebuilding }

// inactive reports whether the lane takes no batches.
func (s State) inactive() bool { return s.quarantined() || s == StateClosed }

// lane writes one partition's committed batches to the broker. Its goroutine runs the pipe, the
// feeder pushes batches, and any goroutine may ask for its status.
type lane struct {
	f    *feeder
	tp   fsm.TP
	name string

	compacted    *atomic.Bool // the broker's log may have holes; see compaction.go
	inCheckpoint bool         // the partition came with the checkpoint, not with an entry
	adopted      adoptedLog

	ctx    context.Context
	cancel context.CancelCauseFunc

	mu sync.Mutex // guards what follows
	laneStatus
	requests   laneRequests
	source     batchSource
	queue      batchQueue
	progress   laneProgress
	history    logHistory
	copying    laneCopy
	refusal    laneRefusal
	quarantine laneQuarantine
	start      logStart
	waiters    waiters
}

// laneStatus is the state of a lane. Only the lane's goroutine changes it, except that a rebuild
// shows itself.
type laneStatus struct {
	state  State
	reason string
	since  time.Time
}

// newLane returns a lane for a partition that the entry at index opened. If part is given, the
// checkpoint at index has the partition. f.mu is held.
func newLane(f *feeder, tp fsm.TP, o *fsm.Open, index uint64, part *fsm.Partition) *lane {
	l := &lane{f: f, tp: tp, name: o.Name, compacted: f.a.topics.CompactedMark(o), inCheckpoint: part != nil,
		adopted: adoptedLog{end: o.AdoptedEnd(tp.Partition)}, laneStatus: laneStatus{state: StateOpening, since: time.Now()},
		requests: newLaneRequests(), source: batchSource{following: true}, queue: batchQueue{group: &f.load, room: make(chan struct{}, 1)},
		progress: laneProgress{oldest: max(index, 1)}, copying: laneCopy{startIndex: index}, quarantine: laneQuarantine{over: make(chan struct{}, 1)}}
	l.ctx, l.cancel = context.WithCancelCause(f.a.ctx)
	l.loadNotes()
	if part == nil && o.Adopted != nil {
		part = o.AdoptedState(tp, f.machine.Recovery)
		l.adopted.state = part
	}
	if part != nil {
		part = l.history.truncations.after(part, index)
		l.progress.prevBatch, l.start.want = lastBatchOf(part), part.LogStart
	}
	return l
}

// loadNotes reads what is stored about the partition.
func (l *lane) loadNotes() {
	a := l.f.a
	q, _ := a.quarantines.Get(l.tp)
	l.quarantine.pending = q.Reason
	l.history.truncations, _ = a.truncations.Get(l.tp)
	l.copying.completeIndex, _ = a.copied.Get(l.tp)
	l.refusal.saved, _ = a.refusals.Get(l.tp)
	l.refusal.savedIsOld = l.refusal.saved != nil
}

// lastBatchOf returns the last batch of a partition. If it is unknown, the result has only the
// offset.
func lastBatchOf(p *fsm.Partition) committedBatch {
	if b := p.LastBatch; b.Count > 0 {
		return committedBatch{base: b.Base, count: b.Count, seq: b.Sequence, epoch: b.Epoch, crc: b.CRC}
	}
	return committedBatch{base: p.NextOffset}
}

// advance notes that the broker holds everything below end. n has left the pipe, and oldest is
// the entry of the first batch that is still in it, 0 if none.
func (l *lane) advance(end int64, n load, oldest uint64) {
	if err := l.forgetRefusal(end); err != nil {
		l.f.a.cancel(err) // a node that cannot write its disk must stop
		return
	}
	l.mu.Lock()
	l.queue.release(n)
	l.progress.ack(end)
	if l.refusal.current != nil && l.progress.acked > l.refusal.current.Offset {
		l.refusal.current = nil
		l.requests.restart = true // the lane dropped what followed the refused batch
	}
	l.setOldest(oldest)
	served := l.takeServed()
	l.mu.Unlock()
	served.answer(nil)
}

// takeServed removes the waiters that the lane now serves. l.mu is held; the caller answers them
// after it releases l.mu.
func (l *lane) takeServed() waiters {
	if !l.serves() {
		return nil
	}
	return l.waiters.reached(l.progress.acked)
}

// setOldest notes the oldest entry that the broker lacks; 0: none is in the pipe. l.mu is held.
func (l *lane) setOldest(oldest uint64) {
	switch {
	case oldest > 0:
	case len(l.queue.waiting) > 0:
		oldest = l.queue.waiting[0].index
	case l.source.resume != nil:
		oldest = l.source.resume.oldest()
	case !l.source.following:
		oldest = l.progress.oldest // a catch-up is running, and it may push older entries
	}
	l.progress.oldest = oldest
	l.unblock()
}

// blocks reports whether the broker may lack a batch of an entry up to index. A quarantined
// copy blocks nothing, because it is not served. l.mu is held.
func (l *lane) blocks(index uint64) bool {
	return !l.state.inactive() && l.progress.blocks(index)
}

// unblock wakes the flusher if it waited for this lane. l.mu is held.
func (l *lane) unblock() {
	if l.f.blocker.Load() == l && !l.blocks(l.f.blockedAt.Load()) {
		l.f.a.flusher.nudge()
	}
}

// whenVisible calls w when the lane serves the awaited batch, or with the error that prevents it.
func (l *lane) whenVisible(w waiter) {
	l.mu.Lock()
	err := l.whyNoWait()
	if err == nil {
		err = l.history.lost(&w)
	}
	if err == nil && (l.progress.acked < w.end || !l.serves()) {
		l.waiters = append(l.waiters, w)
		l.mu.Unlock()
		return
	}
	l.mu.Unlock()
	w.fn(err)
}

// whyNoWait returns the error for new waiters of an inactive lane, nil if it is active. l.mu is
// held.
func (l *lane) whyNoWait() error {
	switch {
	case l.state == StateClosed:
		return ErrClosed
	case l.state.quarantined():
		return ErrQuarantined
	}
	return nil
}

// skip notes that this node does not read the entries up to index. It returns the waiters whose
// batch may have been truncated in them: other records may have its offsets.
func (l *lane) skip(index uint64) waiters {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.skipped = max(l.history.skipped, index)
	return l.waiters.take(func(w *waiter) bool { return w.skippedBy(index) })
}

func (l *lane) ready(required int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.serves() && l.progress.acked >= max(required, l.progress.required)
}

// serves reports whether clients may use the partition. A refusal or a pending quarantine
// counts before the state shows it. l.mu is held.
func (l *lane) serves() bool {
	return l.state == StateReady && l.quarantine.pending == "" && l.refusal.current == nil
}

func (l *lane) heldBytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queue.load.bytes
}

// setState changes the state, calls the waiters that are now served and announces the change.
func (l *lane) setState(s State, reason string) {
	l.mu.Lock()
	changed := l.state != s && l.state != StateClosed
	if changed {
		l.state, l.since = s, time.Now()
		l.unblock()
	}
	l.reason = reason
	var served waiters
	if changed {
		served = l.takeServed()
	}
	l.mu.Unlock()
	served.answer(nil)
	if changed {
		l.f.a.bump()
	}
}

// showTrouble shows why the lane does not serve.
func (l *lane) showTrouble(reason string) {
	l.mu.Lock()
	s := l.state
	if s == StateReady || s == StateCopying {
		s = StateAttaching
	}
	if l.refusal.current != nil {
		s, reason = StateRefused, l.refusal.current.String()
	}
	l.mu.Unlock()
	l.setState(s, reason) // only the lane's goroutine changes the state
}

// stopServing answers all waiters with err and releases the lane's memory.
func (l *lane) stopServing(s State, reason string, err error) {
	l.setState(s, reason)
	l.mu.Lock()
	l.stopInput()
	l.queue.release(l.queue.load) // with the batches in the pipe
	l.requests.clear()
	l.progress.oldest, l.refusal.current, l.progress.compared = 0, nil, false
	all := append(l.waiters, l.start.waiters...)
	l.waiters, l.start.waiters = nil, nil
	l.mu.Unlock()
	all.answer(err)
}

func (l *lane) isRefused() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refusal.current != nil
}

func (l *lane) stop(cause error) { l.cancel(cause) }

func (l *lane) status() (oldest uint64, trouble *PartitionStatus) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state, reason, since := l.state, l.reason, l.since
	if state == StateReady {
		// The lane attaches again, and oldest is unknown until then.
		if l.progress.compared && !l.requests.restart {
			return l.progress.oldest, nil
		}
		state, reason, since = StateAttaching, "compares its broker with a newer checkpoint", time.Now()
	}
	return l.progress.oldest, &PartitionStatus{Topic: l.name, TopicID: l.tp.Topic, Partition: l.tp.Partition,
		State: string(state), Reason: reason, Since: since}
}
