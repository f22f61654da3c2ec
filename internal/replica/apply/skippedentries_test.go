package apply

import (
	"errors"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/replicastate"
)

// A lane may start at a leader's snapshot before the feeder loads it. Then a waiter for a batch
// that may be truncated there gets no success.
func TestLaneReachesTheSnapshotBeforeTheFeeder(t *testing.T) {
	t.Parallel()
	w, _ := newCopyingWorld(t)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	p := w.heads[1].Partitions[tpA]
	r := Refusal{TP: tpA, Index: w.heads[1].Index + 1, Offset: p.NextOffset, Hash: p.Hash, Sequence: p.Sequence}
	got := make(chan error, 1)
	w.commitSilently(1, w.appendCmd(tpA, 1, 20))
	w.applier.WhenBatchVisible(tpA, r.Offset+1, fsm.LogPosition{Index: r.Index}, func(err error) { got <- err })
	w.commitSilently(1, fsm.Control(fsm.KindTruncate, fsm.Truncate{TP: tpA, Index: r.Index, Offset: r.Offset, Hash: r.Hash, Sequence: r.Sequence}))
	w.commitSilently(1, w.appendCmd(tpA, 2, 30))
	l := w.logs[1]
	l.mu.Lock()
	l.base, l.tail, l.first = w.heads[1].Encode(), w.heads[1].Index, uint64(len(l.entries))+1
	l.mu.Unlock()
	w.applier.feeders[1].forgetCheckpoint()
	w.applier.lane(tpA).restartAtCheckpoint(errReconnect)
	if err := <-got; !errors.Is(err, ErrSkipped) {
		t.Errorf("who waits for what was cut got %v", err)
	}
	l.rebased.Set(l.rebased.Get() + 1)
	l.applied.Set(w.heads[1].Index)
	w.settled()
}

// A batch was refused and truncated. The node reads neither the truncation nor the new batches,
// but gets a snapshot from after them.
func TestSnapshotFromAfterTheTruncation(t *testing.T) {
	t.Parallel()
	for _, more := range []int{0, 2} {
		w, _ := newCopyingWorld(t)
		w.open(1, 1, "a", 0)
		r, cure := w.poison(tpA, 2)
		if s := w.applier.BatchStatus(r.Batch(), 2); s != BatchRefused && s != BatchUnknown {
			t.Fatal(s)
		}
		w.commitSilently(1, fsm.Control(fsm.KindTruncate, fsm.Truncate{TP: tpA, Index: r.Index, Offset: r.Offset, Hash: r.Hash, Sequence: r.Sequence}))
		for range more {
			w.commitSilently(1, w.appendCmd(tpA, 2, 30))
		}
		cure()
		w.logs[1].install(w.heads[1])
		w.settled()
	}
}

// A lane does not wait for truncated batches: neither after a quarantine during the truncation,
// nor if it never read the truncation.
func TestReadyAfterATruncation(t *testing.T) {
	t.Parallel()
	part := &fsm.Partition{NextOffset: 4}
	for name, learn := range map[string]func(laneInput){
		"out of service": func(l laneInput) {
			l.condition.state = replicastate.Quarantined
			if waiters, _ := l.truncate(backlog.Truncation{Index: 12, Offset: 4}); len(waiters) > 0 {
				t.Errorf("%d wait", len(waiters))
			}
			l.condition.state = replicastate.Ready
		},
		"from a snapshot": func(l laneInput) { l.installState(part) },
	} {
		l := laneInput{&lane{condition: laneCondition{state: replicastate.Ready}}}
		l.progress.acked, l.progress.required, l.progress.maxAcked, l.progress.maxQueued = 4, 9, 9, 9
		if l.ready(0) {
			t.Errorf("%s: ready without what it once had", name)
		}
		learn(l)
		if !l.ready(0) {
			t.Errorf("%s: not ready with all that there is", name)
		}
	}
}

// A refused batch was truncated while the node was down, and the broker would accept it now. It
// must not get the batch before the node has read on.
func TestRefusedBatchWaitsForItsTruncation(t *testing.T) {
	t.Parallel()
	for _, isCut := range []bool{true, false} {
		w := newWorld(t, 1, nil)
		w.open(1, 1, "a", 0, 1)
		r, cure := w.poison(tpA, 2)
		w.stop()
		cure()
		if isCut {
			w.commitSilently(1, fsm.Control(fsm.KindTruncate, fsm.Truncate{TP: tpA, Index: r.Index, Offset: r.Offset, Hash: r.Hash, Sequence: r.Sequence}))
		}
		w.start()
		w.await("it is attached", func() bool {
			l := w.applier.lane(tpA)
			if l == nil {
				return false
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.compared()
		})
		for range 20 { // earlier appends are executed by then
			if _, _, err := w.local.Reader.LogEnd(t.Context(), "a", 1); err != nil {
				t.Fatal(err)
			}
		}
		if _, end, err := w.local.Reader.LogEnd(t.Context(), "a", 0); err != nil || end != r.Offset {
			t.Errorf("the broker ends at offset %d, %v: it was given the batch at %d", end, err, r.Offset)
		}
		w.logs[1].applied.Set(w.heads[1].Index)
		w.applier.NoteLeaderApplied(1, w.heads[1].Index)
		w.settled()
		w.paths(map[Path]uint64{PathQuarantine: 0})
	}
}
