package apply

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// The truncation comes while the batches are in flight, or wait to be sent again.
func TestTruncationOfBatchesInFlight(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 2)
	w.settled()
	met := make(chan struct{}, 1000)
	w.local.setOutcome(func(broker.Append) outcome { met <- struct{}{}; return lostBefore })
	p := w.heads[1].Partitions[tpA]
	r := Refusal{TP: tpA, Index: w.heads[1].Index + 1, Offset: p.NextOffset, Hash: p.Hash, Sequence: p.Sequence}
	w.send(tpA, 3)
	<-met
	<-met
	w.cutAt(r)
	w.dealt(1)
	w.local.setOutcome(nil)
	w.send(tpA, 2)
	w.settled()
}

// In the entry of the truncation, earlier commands are truncated and later ones stay.
func TestTruncationDuringAppends(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	r, cure := w.poison(tpA, 2)
	cut := fsm.Control(fsm.KindTruncate, fsm.Truncate{TP: tpA, Index: r.Index, Offset: r.Offset, Hash: r.Hash, Sequence: r.Sequence})
	res := w.commit(1, w.appendCmd(tpA, 2, 10), cut, w.appendCmd(tpA, 3, 11), w.appendCmd(tpA, 1, 12))
	if res[1].Verdict != fsm.Done || res[2].BaseOffset != r.Offset {
		t.Fatalf("verdicts: %+v", res)
	}
	w.cured(tpA, cure)
	w.settled()
	w.restart()
	w.settled()
}

// A waiter for a truncated batch gets the error, however late it comes and whichever batch has
// the offsets. A waiter for the new batch gets a success, even before the truncation is
// dispatched and in the same entry.
func TestLateWaiterForATruncatedBatch(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	r, cure := w.poison(tpA, 0)
	gone := fsm.Result{At: fsm.LogPosition{Index: r.Index}, BaseOffset: r.Offset, Count: 1}
	// These wait for the next entry: a truncation, then a batch at the same offset.
	next, cut := w.heads[1].Index+1, make(chan error, 1)
	stands := make(chan error, 2)
	w.applier.WhenBatchVisible(tpA, r.Offset+1, gone.At, func(err error) { cut <- err })
	w.applier.WhenBatchVisible(tpA, r.Offset+1, fsm.LogPosition{Index: next, Nth: 1}, func(err error) { stands <- err })
	res := w.commit(1, fsm.Control(fsm.KindTruncate, fsm.Truncate{TP: tpA, Index: r.Index, Offset: r.Offset, Hash: r.Hash, Sequence: r.Sequence}),
		w.appendCmd(tpA, 3, 10))
	if res[0].Verdict != fsm.Done || res[1].BaseOffset != r.Offset || res[1].At != (fsm.LogPosition{Index: next, Nth: 1}) {
		t.Fatalf("verdicts: %+v", res)
	}
	if err := <-cut; !errors.Is(err, ErrTruncated) {
		t.Errorf("an early asker got %v", err)
	}
	w.cured(tpA, cure)
	w.settled()
	if err := <-stands; err != nil {
		t.Errorf("who asked for what stands got %v", err)
	}
	w.applier.WhenBatchVisible(tpA, r.Offset+1, gone.At, func(err error) { cut <- err })
	if err := <-cut; !errors.Is(err, ErrTruncated) {
		t.Errorf("a late asker got %v", err)
	}
	w.applier.WhenBatchVisible(tpA, res[1].EndOffset(), res[1].At, func(err error) { stands <- err })
	if err := <-stands; err != nil {
		t.Errorf("who asked late for what stands got %v", err)
	}
}

// Several batches may be refused in turn, also the first of a partition.
func TestTruncatedTwice(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	h := w.refuse(tpA, kerr.InvalidRecord, -1)
	for range 3 {
		at := w.end(tpA)
		w.send(tpA, 2)
		w.cutAt(w.refusedAt(tpA, at))
		w.await("the refusal is over", func() bool { return len(w.applier.Refusals()) == 0 })
	}
	h.Remove()
	w.send(tpA, 2)
	w.settled()
}

// A broker that has a truncated batch is wrong.
func TestTruncationOfABatchOnTheBroker(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 2)
	w.settled()
	p := w.heads[1].Partitions[tpA]
	r := Refusal{TP: tpA, Index: w.heads[1].Index + 1, Offset: p.NextOffset, Hash: p.Hash, Sequence: p.Sequence}
	w.send(tpA, 1)
	if err := w.visible(tpA, w.end(tpA)); err != nil {
		t.Fatal(err)
	}
	w.cutAt(r)
	w.wantQuarantine(tpA, "truncated from the log")
}

// Whatever is refused, truncated, lost or restarted, the broker finally has the committed log.
func TestRandomTruncations(t *testing.T) {
	t.Parallel()
	for seed := range 3 {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1, func(c *Config) {
				if seed == 1 {
					c.LaneBytes, c.GroupBytes = 300, 600
				}
			})
			w.open(1, 1, "a", 0, 1)
			for i := range 6 {
				r, cure := w.poison(tpA, (i*7+seed)%5)
				w.send(tpB, 4)
				switch (i + seed) % 4 {
				case 0:
					w.restart()
					w.refusedAt(tpA, r.Offset)
				case 1:
					w.broker.stop() // it will accept the batch after its restart
					w.cutAt(r)
					w.dealt(1)
					w.broker.start()
				case 2:
					w.stop()
					w.cutAt(r)
					w.start()
				}
				if w.end(tpA) > r.Offset {
					w.cutAt(r)
				}
				if i%2 == 0 {
					w.send(tpA, 2)
				}
				w.cured(tpA, cure)
			}
			w.settled()
		})
	}
}
