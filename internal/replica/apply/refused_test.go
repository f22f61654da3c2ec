package apply

import (
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
)

// poison commits a batch that every broker refuses, between others, and returns the refusal.
// The broker refuses it until the test calls cure.
func (w *world) poison(tp fsm.TP, more int) (r Refusal, cure func()) {
	w.t.Helper()
	w.send(tp, 3)
	if err := w.visible(tp, w.end(tp)); err != nil {
		w.t.Fatal(err)
	}
	h := w.refuse(tp, kerr.InvalidRecord, -1)
	at := w.end(tp)
	w.send(tp, 1+more)
	return w.refusedAt(tp, at), func() { h.Remove() }
}

// cured ends the refusals after no truncated batch is in flight any more. A broker that
// accepted one now would be wrong.
func (w *world) cured(tp fsm.TP, cure func()) {
	w.t.Helper()
	w.dealt(w.groups[tp])
	l := w.applier.lane(tp)
	w.await("the cut is obeyed", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		last := l.history.truncations[len(l.history.truncations)-1]
		return l.requests.truncateFrom == nil && !l.requests.restart && l.serves() || l.refusal.current != nil && l.refusal.current.Index >= last.Index
	})
	cure()
	watch.Signal(l.requests.retryNow) // its next try comes in a few seconds
}

// cutAt truncates the log at the refused batch.
func (w *world) cutAt(r Refusal) {
	w.t.Helper()
	cut := fsm.Truncate{TP: r.TP, Index: r.Index, Offset: r.Offset, Hash: r.Hash, Sequence: r.Sequence}
	if res := w.commit(w.groups[r.TP], fsm.Control(fsm.KindTruncate, cut)); res[0].Verdict != fsm.Done {
		w.t.Fatalf("not cut: %+v", res[0])
	}
}

// A batch that every broker refuses is truncated. The partition continues at its offset, other
// partitions are not affected, and waiters get an error.
func TestRefusedBatchIsTruncated(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit func(*Config)
		down bool // the applier is down during the truncation
	}{
		"at once":                      {nil, false},
		"while it falls behind":        {func(c *Config) { c.LaneBytes, c.GroupBytes = 1, 1 }, false},
		"while it is down":             {nil, true},
		"while it is down, and behind": {func(c *Config) { c.LaneBytes, c.GroupBytes = 1, 1 }, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1, c.edit)
			w.open(1, 1, "a", 0, 1)
			r, cure := w.poison(tpA, 8)
			cut, before := make(chan error, 1), make(chan error, 1)
			w.applier.WhenVisible(tpA, r.Offset, func(err error) { before <- err })
			w.applier.WhenVisible(tpA, w.end(tpA), func(err error) { cut <- err })
			w.send(tpB, 5)
			if err := w.visible(tpB, w.end(tpB)); err != nil {
				t.Fatal(err)
			}
			if r.Code != kerr.InvalidRecord.Code || r.Topic != "a" || r.Group != 1 {
				t.Errorf("refusal: %+v", r)
			}
			if c.down {
				w.stop()
				for _, ch := range []chan error{before, cut} {
					if err := <-ch; !errors.Is(err, ErrClosed) {
						t.Errorf("the applier was closed: %v", err)
					}
				}
			}
			w.cutAt(r)
			if !c.down {
				if err := <-cut; !errors.Is(err, ErrTruncated) {
					t.Errorf("a waiter beyond the cut got %v", err)
				}
			}
			w.send(tpA, 4)
			if c.down {
				w.start()
			}
			w.cured(tpA, cure)
			w.settled()
			if !c.down {
				if err := <-before; err != nil {
					t.Errorf("a waiter below the cut got %v", err)
				}
				w.paths(map[Path]uint64{PathTruncate: 1})
			}
			w.restart() // reads the batch, which the broker would accept now, and the truncation
			w.settled()
			if len(w.applier.Refusals()) > 0 {
				t.Error("still refused")
			}
		})
	}
}

// Kafka gives no reason if it cannot decompress records. After several such responses the batch
// counts as refused.
func TestRefusalWithoutAReason(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	h := w.refuse(tpA, kerr.UnknownServerError, -1)
	at := w.end(tpA)
	w.send(tpA, 3)
	first, later := make(chan error, 1), make(chan error, 1)
	w.applier.WhenVisible(tpA, at+1, func(err error) { first <- err })
	w.applier.WhenVisible(tpA, w.end(tpA), func(err error) { later <- err })
	r := w.refusedAt(tpA, at)
	w.cutAt(r)
	for _, ch := range []chan error{first, later} {
		var cut *TruncationError
		if err := <-ch; !errors.As(err, &cut) || cut.Offset != at || cut.Code != kerr.UnknownServerError.Code {
			t.Errorf("told %v, want what the broker said of the batch at offset %d", err, at)
		}
	}
	w.cured(tpA, func() { h.Remove() })
	w.send(tpA, 2)
	w.settled()
}

// Failures without a reason count in a row. A lost connection or a response with a reason ends
// the row, and another batch begins a new one.
func TestFailuresWithoutAReasonInARow(t *testing.T) {
	t.Parallel()
	other := &appendError{code: kerr.NotLeaderForPartition.Code}
	mystery := &appendError{code: kerr.UnknownServerError.Code}
	for name, end := range map[string]func(*pipe){
		"connection lost": func(p *pipe) {
			p.sent = 1
			if err := p.handleResponse(&broker.Result{Err: io.ErrUnexpectedEOF}, nil); !errors.Is(err, errConnectionLost) {
				t.Errorf("a lost connection is %v", err)
			}
		},
		"a reason":      func(p *pipe) { p.failures.isPermanent(other, &p.pending[0]) },
		"another batch": func(p *pipe) { p.pending[0].Base++ },
	} {
		p := &pipe{pending: []backlog.Item{{Index: 1, Base: 7}}}
		for i := range 2*maxUnexplained - 2 {
			if i == maxUnexplained-1 {
				end(p)
			}
			if p.failures.isPermanent(mystery, &p.pending[0]) {
				t.Errorf("%s: for good after %d failures", name, i+1)
			}
		}
		if !p.failures.isPermanent(mystery, &p.pending[0]) {
			t.Errorf("%s: not for good after %d in a row", name, maxUnexplained)
		}
	}
}

// After a restart the feeder reads the refused batch before its truncation. The broker would
// accept the batch now, but must not get it.
func TestRefusedBatchIsReadAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	r, cure := w.poison(tpA, 2)
	w.cutAt(r)
	w.cured(tpA, cure)
	w.send(tpA, 2)
	w.settled()
	whole := w.logs[1]
	w.stop()
	w.broker.stop() // so that the batch looks new to the lane
	w.broker.wipe()
	w.broker.start()
	upTo := &memLog{group: 1, entries: whole.entries}
	upTo.applied.Set(r.Index + 1)
	w.logs[1] = upTo
	w.start()
	w.await("it has what lies below", func() bool {
		_, end, err := w.local.Reader.LogEnd(t.Context(), "a", 0)
		return err == nil && end == r.Offset && w.applier.Ready(tpA, r.Offset)
	})
	upTo.applied.Set(uint64(len(whole.entries)))
	w.settled()
}

// An operator changes the broker's settings. The broker accepts the batch, then all later ones.
func TestBrokerAcceptsARefusedBatchLater(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	_, cure := w.poison(tpA, 8)
	if s := w.applier.Status(1); s.QueuedBytes > 500 || s.QueuedBatches != 1 {
		t.Errorf("a refused partition holds %d batches, %d bytes", s.QueuedBatches, s.QueuedBytes)
	}
	cure()
	watch.Signal(w.applier.lane(tpA).requests.retryNow) // its next try comes in a few seconds
	w.settled()
}

// Kafka may write a batch to its segment, fail on the index, and find the batch when it restarts. The lane then sees the
// refused batch in the broker's log, and never gets a response for it.
func TestRefusedBatchIsFoundOnTheBroker(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	_, cure := w.poison(tpA, 8)
	w.local.once(1, lostAfter)
	cure()
	w.await("the refusal ends", func() bool {
		watch.Signal(w.applier.lane(tpA).requests.retryNow) // each try comes after a few seconds
		return len(w.applier.Refusals()) == 0
	})
	w.await("the later batches are appended", func() bool { return len(w.local.brokerLog(t, "a", 0)) == 3+1+8 })
	w.settled()
}

// Other goroutines may quarantine a partition at any time, and end that.
func TestQuarantineFromOutside(t *testing.T) {
	t.Parallel()
	nothing := func() {}
	for name, prepare := range map[string]func(w *world) (after func()){
		"when it is ready": func(*world) func() { return nothing },
		"when appends are under way": func(w *world) func() {
			w.local.setOutcome(func(broker.Append) outcome { return held })
			w.send(tpA, 3)
			return nothing
		},
		"when the broker is down": func(w *world) func() { w.broker.stop(); return w.broker.start },
		"when it waits for another turn": func(w *world) func() {
			h := w.refuse(tpA, kerr.NotEnoughReplicas, -1)
			w.send(tpA, 3)
			return h.Remove
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1, nil)
			w.open(1, 1, "a", 0)
			w.send(tpA, 3)
			w.settled()
			after := prepare(w)
			l := w.applier.lane(tpA)
			l.startQuarantine("divergent: somebody says so")
			if w.applier.Ready(tpA, 0) {
				t.Error("ready after it was quarantined")
			}
			l.startQuarantine("another reason")
			w.local.setOutcome(nil)
			w.step()
			w.wantQuarantine(tpA, "somebody says so")
			after()
			w.send(tpA, 3)
			w.dealt(1)
			if err := w.applier.Release(tpA); err != nil {
				t.Fatal(err)
			}
			w.await("it is back", func() bool { return w.applier.Ready(tpA, 0) })
			w.settled()
			w.paths(map[Path]uint64{PathQuarantine: 1})
		})
	}
}

// If only one broker refuses copied batches, its copy is quarantined.
func TestRefusedCopy(t *testing.T) {
	t.Parallel()
	w := newTrustingWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	w.based(1)
	w.stop()
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()
	w.refuse(tpA, kerr.MessageTooLarge, -1)
	w.start()
	w.wantQuarantine(tpA, "a batch that the other brokers have")
}

// A pending quarantine and a refusal count before the state shows them.
func TestServes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		state replicastate.State
		fault string
		r     *Refusal
		want  bool
	}{
		"ready":       {replicastate.Ready, "", nil, true},
		"attaching":   {replicastate.Connecting, "", nil, false},
		"copying":     {replicastate.Copying, "", nil, false},
		"to be ended": {replicastate.Ready, "why", nil, false},
		"refused":     {replicastate.Ready, "", &Refusal{}, false},
	} {
		l := &lane{condition: laneCondition{state: c.state}, requests: laneRequests{quarantine: c.fault}, refusal: laneRefusal{current: c.r}}
		l.progress.acked = 5
		if l.serves() != c.want || l.ready(5) != c.want || l.ready(6) {
			t.Errorf("%s: serves %t, ready %t", name, l.serves(), l.ready(5))
		}
	}
}

// If a batch was truncated meanwhile, its refusal does not apply to the next batch at the same
// offset.
func TestRefusalOfATruncatedBatch(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	w.stop() // its lane is now this test's
	l := w.applier.feeders[1].lanes[tpA]
	l.condition.state = replicastate.Ready
	first := backlog.Item{Index: 9, Base: 3, Count: 1, Batch: makeBatch(1, 10, 1)}
	p := &pipe{l: l.lane, pending: []backlog.Item{first}}
	if _, why := l.truncate(backlog.Truncation{Index: 12, Offset: 3}); why.Offset != 3 {
		t.Fatal(why)
	}
	p.holdRefused(&appendError{code: kerr.InvalidRecord.Code})
	if l.refusal.current != nil {
		t.Errorf("refused: %s", l.refusal.current)
	}
	p.handleRequests()
	if len(p.pending) != 0 {
		t.Errorf("%d batches that were cut are still to be sent", len(p.pending))
	}
	p.pending = []backlog.Item{{Index: 13, Base: 3, Count: 1, Batch: first.Batch}}
	p.holdRefused(&appendError{code: kerr.InvalidRecord.Code})
	if l.refusal.current == nil || l.refusal.current.Index != 13 {
		t.Errorf("the batch that came to stand there: %+v", l.refusal.current)
	}
}
