package apply

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// leaderWorld leads a partition with one batch. Its lingering batches wait for an hour (newLocal).
func leaderWorld(t *testing.T, edit func(*Config)) *world {
	w := newWorld(t, 1, edit)
	w.open(1, 1, "a", 0, 1)
	w.applier.AllowPromises(1, true)
	w.send(tpA, 1)
	w.settled()
	return w
}

// hang makes the broker execute no append until the test ends.
func (w *world) hang() {
	w.local.setOutcome(func(broker.Append) outcome { return late })
	w.t.Cleanup(func() { close(w.local.release) })
}

// sendCertain commits a certain batch, and reports whether its producer is acknowledged at once.
func (w *world) sendCertain(tp fsm.TP, size int) (acknowledged bool) {
	w.fill++
	b := makeBatch(2, size, w.fill)
	b.SetCertainMark(true)
	r := w.commit(w.groups[tp], fsm.AppendCommand(tp, b))[0]
	w.dealt(w.groups[tp])

	done := make(chan error, 1)
	w.applier.WhenBatchVisible(tp, r.EndOffset(), r.At, func(err error) { done <- err })
	return len(done) == 1 && <-done == nil
}

func TestOnlyCertainBatchesAreAcknowledgedAheadOfTheBroker(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*world)
		size   int
		want   bool
	}{
		"a certain batch":            {func(*world) {}, 10, true},
		"behind a certain batch":     {func(w *world) { w.sendCertain(tpA, 10) }, 10, true},
		"behind any other batch":     {func(w *world) { w.send(tpA, 1) }, 10, false},
		"on a follower":              {func(w *world) { w.applier.AllowPromises(1, false) }, 10, false},
		"the broker is a MiB behind": {func(w *world) { w.sendCertain(tpA, 300<<10) }, 300 << 10, false},
		"the broker has stopped taking": {func(w *world) {
			w.sendCertain(tpA, 10)
			time.Sleep(300 * time.Millisecond) //nolint:forbidigo // the age of the batch is the case, and a longer sleep does no harm
		}, 10, false},
		"the broker is eight batches behind": {func(w *world) {
			for range 8 {
				w.sendCertain(tpA, 10)
			}
		}, 10, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := leaderWorld(t, nil)
			w.hang()
			began := time.Now()
			c.before(w)
			if got := w.sendCertain(tpA, c.size); got != c.want && (got || time.Since(began) < 250*time.Millisecond) {
				t.Errorf("acknowledged: %t", got)
			}
		})
	}
}

func TestReadsOfTheBrokerWaitForPromisedBatches(t *testing.T) {
	w := leaderWorld(t, nil)
	if !w.sendCertain(tpA, 10) {
		t.Fatal("the batch is not acknowledged")
	}
	w.await("the session has the lingering batch", func() bool { return w.local.queued.Load() == 2 })
	if end, _ := w.applier.Served(tpA); end == w.end(tpA) {
		t.Fatal("the batch does not linger")
	}

	failed := w.applier.AwaitPromised(t.Context(), []fsm.TP{{Topic: 9}, tpA}, 0)
	if end, _ := w.applier.Served(tpA); end != w.end(tpA) || !slices.Equal(failed, []int{0}) {
		t.Errorf("the broker's log ends at %d of %d, and %v have failed", end, w.end(tpA), failed)
	}

	w.sendCertain(tpA, 10)
	if !w.applier.FlushPromised(t.Context()) {
		t.Error("the flush has failed")
	}
	if end, _ := w.applier.Served(tpA); end != w.end(tpA) {
		t.Errorf("after the flush the broker's log ends at %d of %d", end, w.end(tpA))
	}
}

func TestReadGivesUpWhenTheLeadershipIsLost(t *testing.T) {
	w := leaderWorld(t, nil)
	w.hang()
	w.sendCertain(tpA, 10)
	ctx, cancel := context.WithTimeout(t.Context(), testWait)
	defer cancel()

	go w.applier.AllowPromises(1, false)
	if failed := w.applier.AwaitPromised(ctx, []fsm.TP{tpA}, 0); len(failed) != 1 || ctx.Err() != nil {
		t.Errorf("failed: %v, %v", failed, ctx.Err())
	}
}

func TestNoVoteToTruncateACertainBatch(t *testing.T) {
	w := leaderWorld(t, nil)
	w.applier.AllowPromises(1, false) // a follower knows it from the batch alone
	refusing, at := w.refuse(tpA, kerr.InvalidRecord, -1), w.end(tpA)
	w.sendCertain(tpA, 10)

	for range 2 {
		r := w.refusedAt(tpA, at)
		w.await("the lane pauses", func() bool {
			l := w.applier.lane(tpA)
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.requests.cancelAttempt == nil && l.condition.state == replicastate.Refused
		})
		if vote := w.applier.BatchStatus(r.Batch(), 2); vote != BatchUnknown || !r.Certain || !w.applier.Status(1).Offline[0].BatchKept {
			t.Fatalf("the vote is %q for %+v", vote, r)
		}
		w.restart()
	}

	w.refusedAt(tpA, at)
	refusing.Remove()
	watch.Signal(w.applier.lane(tpA).requests.retryNow)
	w.settled()
	w.compare(tpA)
}

func TestTailHasTheBrokersBytes(t *testing.T) {
	w := leaderWorld(t, nil)
	from, wake := w.end(tpA), make(chan struct{}, 1)
	stop, _ := w.applier.WatchTails([]fsm.TP{tpA}, wake)
	defer stop()
	if batches, end, ok := w.applier.ReadTail(nil, tpA, from); !ok || end != from || batches != nil {
		t.Fatalf("at the end of the log: %d batches up to %d, %t", len(batches), end, ok)
	}

	w.sendCertain(tpA, 10)
	<-wake
	batches, end, ok := w.applier.ReadTail(nil, tpA, from+1)
	w.settled()
	stored, err := w.local.LastBatch(t.Context(), "a", 0, end)
	if err != nil || !ok || end != w.end(tpA) || len(batches) != 1 {
		t.Fatalf("%d batches up to %d, %t: %v", len(batches), end, ok, err)
	}
	kept := bytes.Clone(batches[0])
	kafkawire.ShowBatches(kept)
	kafkawire.ShowBatches(stored)
	if !bytes.Equal(kept, stored) {
		t.Errorf("the tail has\n%x, and the broker\n%x", kept, stored)
	}

	for _, offset := range []int64{from - 1, end + 1} {
		if _, _, ok := w.applier.ReadTail(nil, tpA, offset); ok {
			t.Errorf("offset %d is served from memory", offset)
		}
	}
	w.applier.AllowPromises(1, false)
	if _, _, ok := w.applier.ReadTail(nil, tpA, end); ok {
		t.Error("a follower serves from memory")
	}
}

func TestTailHidesWhatMayBeTruncated(t *testing.T) {
	w := leaderWorld(t, nil)
	from := w.end(tpA)
	stop, _ := w.applier.WatchTails([]fsm.TP{tpA}, make(chan struct{}, 1))
	defer stop()

	w.hang()
	w.send(tpA, 1)
	w.sendCertain(tpA, 10)
	if batches, end, ok := w.applier.ReadTail(nil, tpA, from); !ok || end != from || batches != nil {
		t.Errorf("%d batches up to %d, %t", len(batches), end, ok)
	}
}

func TestTailsStayWithinTheirShareAndExpire(t *testing.T) {
	const limit = 64 << 10
	w := leaderWorld(t, func(c *Config) { c.GroupBytes = tailsShare * limit })
	both, used := []fsm.TP{tpA, {Topic: 1, Partition: 1}}, &w.applier.feeders[1].load.Tails
	stop, _ := w.applier.WatchTails(both, make(chan struct{}, 1))
	defer stop()

	most := int64(0)
	for i := range 60 {
		w.sendCertain(both[i%2], 2<<10)
		most = max(most, used.Load())
	}
	if most == 0 || most > limit {
		t.Errorf("the tails have used %d bytes", most)
	}
	if !testing.Short() { // they expire after two seconds
		w.await("the tails expire", func() bool { return used.Load() == 0 })
	}
}

func TestQuarantineKeepsAcknowledgedBatchesInTheRaftLog(t *testing.T) {
	var othersHaveIt atomic.Bool
	w := leaderWorld(t, func(c *Config) { c.AnotherDurable = func(uint32, uint64) bool { return othersHaveIt.Load() } })
	w.refuse(tpA, kerr.InvalidRecord, -1)
	at := w.end(tpA)
	w.sendCertain(tpA, 10)
	if w.applier.FlushPromised(t.Context()) {
		t.Error("a node that stops takes the refused batch for stored")
	}
	w.refusedAt(tpA, at)

	w.applier.lane(tpA).startQuarantine("a test")
	w.quarantined(tpA)
	w.restart()
	w.quarantined(tpA)
	f := w.applier.feeders[1]
	isKept := func() bool {
		f.releaseKept()
		f.mu.Lock()
		defer f.mu.Unlock()
		_, blocked := f.blocked(f.cursor, true)
		return blocked
	}
	if !isKept() {
		t.Error("the checkpoint may pass a batch that no broker has")
	}
	othersHaveIt.Store(true)
	w.await("the checkpoint may pass the batch", func() bool { return !isKept() })
}
