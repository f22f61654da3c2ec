package apply

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/catchup"
	"lockstep/internal/replica/repair"
	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

// The parts of a lane, each by itself.

func batchesAt(bases ...int64) (out []backlog.Item) {
	for i, base := range bases {
		out = append(out, backlog.Item{Index: uint64(10 + i), Copied: true, Base: base, Count: 1, Batch: make([]byte, 100)})
	}
	return out
}

func TestQueueCountsBatchesUntilTheyAreReleased(t *testing.T) {
	group := &backlog.GroupLoad{}
	q := backlog.Queue{Group: group, Room: make(chan struct{}, 1)}
	want := func(after string, waiting int, n backlog.Load) {
		t.Helper()
		if len(q.Waiting) != waiting || q.Load != n || group.Bytes.Load() != n.Bytes || group.Batches.Load() != n.Batches {
			t.Errorf("after %s: %d wait, load %+v, of the group %d", after, len(q.Waiting), q.Load, group.Bytes.Load())
		}
	}
	for _, b := range batchesAt(0, 1, 2, 3) {
		q.Push(b)
	}
	want("pushes", 4, backlog.Load{Bytes: 400, Batches: 4, Pinned: 0})
	q.Drop(2)
	want("a truncation", 2, backlog.Load{Bytes: 200, Batches: 2, Pinned: 0})
	taken := q.Take()
	want("the pipe took them", 0, backlog.Load{Bytes: 200, Batches: 2, Pinned: 0})
	if q.HasRoom(399, 1000) || !q.HasRoom(400, 1000) || q.HasRoom(400, 199) {
		t.Error("room of a lane with 200 bytes")
	}
	q.Release(taken[0].Load())
	q.Release(taken[1].Load())
	want("the broker has them", 0, backlog.Load{})
	if !q.HasRoom(0, -1) {
		t.Error("an empty lane may always push")
	}
}

func TestOnlyTheNewestCatchUpCounts(t *testing.T) {
	s := batchCursor{source: fromFeeder}
	s.catchUpFrom(new(catchup.Position))
	ctx, cancel, from, gen := s.begin(t.Context())
	defer cancel()
	if from == nil || s.resume != nil || gen != s.gen || ctx.Err() != nil {
		t.Errorf("catch-up %d from %v, resume %v", gen, from, s.resume)
	}
	s.stop()
	if ctx.Err() == nil || s.gen == gen || s.source != noSource {
		t.Errorf("after the stop: context %v, newest catch-up %d, source %d", ctx.Err(), s.gen, s.source)
	}
}

func TestRequestsInterruptAnAttemptOrThePauseAfterIt(t *testing.T) {
	r := newLaneRequests()
	r.interrupt(errReconnect)
	select {
	case <-r.retryNow:
	default:
		t.Error("the pause goes on")
	}
	var cause error
	r.cancelAttempt = func(err error) { cause = err }
	r.interrupt(errReconnect)
	if !errors.Is(cause, errReconnect) || len(r.retryNow) > 0 {
		t.Errorf("the attempt ended with %v", cause)
	}
	for _, offset := range []int64{7, 5, 9} {
		r.truncate(offset)
	}
	if !r.due() || *r.truncateFrom != 5 {
		t.Errorf("truncate from %d, want the lowest offset", *r.truncateFrom)
	}
	r.clear()
	if r.due() {
		t.Error("requests are left")
	}
}

func TestProgressAfterATruncation(t *testing.T) {
	s := laneState{phase: filling{}}
	p := &s.progress
	p.ack(9)
	p.queue(&backlog.Item{Index: 4, Base: 9, Count: 3})
	p.queue(&backlog.Item{Index: 5, Base: 12, Count: 1})
	if p.maxQueued != 13 || s.blocks(3) || !s.blocks(4) {
		t.Errorf("%+v", p)
	}
	p.truncate(6)
	if p.required != 6 || p.maxAcked != 6 || p.maxQueued != 6 || p.acked != 9 {
		t.Errorf("after the truncation: %+v", p)
	}
	s.phase = detached{}
	if !s.blocks(1) {
		t.Error("what the broker has is unknown, and blocks nothing")
	}
}

func TestTruncationsTellWhichBatchesAreGone(t *testing.T) {
	var all backlog.Truncations
	for _, c := range []backlog.Truncation{{Index: 20, Offset: 5}, {Index: 30, Offset: 8}, {Index: 20, Offset: 5}} {
		all, _ = all.With(c)
	}
	if len(all) != 2 {
		t.Fatalf("%+v", all)
	}
	for _, c := range []struct {
		index   uint64
		base    int64
		removed bool
	}{{10, 4, false}, {10, 5, true}, {25, 5, false}, {25, 8, true}, {31, 8, false}} {
		if got := all.Removed(&backlog.Item{Index: c.index, Base: c.base}); got != c.removed {
			t.Errorf("batch of entry %d at offset %d: removed %t", c.index, c.base, got)
		}
	}
	h := logHistory{truncations: all, skipped: 9}
	var cut *TruncationError
	if err := h.lost(&waiter{end: 6, at: fsm.LogPosition{Index: 10}}); !errors.As(err, &cut) || cut.Offset != 5 {
		t.Errorf("a truncated batch: %v", err)
	}
	if err := h.lost(&waiter{end: 6, at: fsm.LogPosition{Index: 9}}); !errors.Is(err, ErrSkipped) {
		t.Errorf("a batch of a skipped entry: %v", err)
	}
	if err := h.lost(&waiter{end: 6}); err != nil {
		t.Errorf("any batch will do: %v", err)
	}
}

func TestWaitersAreAnsweredOnce(t *testing.T) {
	var got []int64
	var ws waiters
	for _, end := range []int64{3, 1, 2} {
		ws = append(ws, waiter{end: end, fn: func(err error) {
			if err == nil {
				got = append(got, end)
			}
		}})
	}
	ws.reached(2).notify(nil)
	ws.reached(2).notify(nil)
	if !slices.Equal(got, []int64{1, 2}) || len(ws) != 1 || ws[0].end != 3 {
		t.Errorf("answered %v, %d left", got, len(ws))
	}
}

func TestLogStartIsDueOnceTheBrokerHasTheRecords(t *testing.T) {
	s := logStart{want: 5}
	if _, due := s.due(4); due {
		t.Error("the broker lacks records below it")
	}
	if to, due := s.due(5); !due || to != 5 {
		t.Errorf("due %t, to %d", due, to)
	}
	s.reached(5)
	if _, due := s.due(9); due {
		t.Error("the broker's log starts there already")
	}
}

func TestAttachmentComparesTheLastBatch(t *testing.T) {
	raw := kafkawire.Batch(wiretest.WithProducer(makeBatch(3, 10, 1), partlog.ProducerID(1), 0, 7))
	want := backlog.Copied(9, partlog.Of(raw))
	at := &connection{end: 3, last: raw}
	if err := at.compareLast(1, &want, false); err != nil {
		t.Errorf("the same batch: %v", err)
	}
	if got := at.lastAsPrevious(); got.End() != 3 || got.Sequence != 7 || got.CRC != raw.CRC() {
		t.Errorf("%+v", got)
	}
	want.CRC++
	var fault *repair.QuarantineError
	if err := at.compareLast(1, &want, false); !errors.As(err, &fault) {
		t.Errorf("another batch: %v", err)
	}
	if err := (&connection{end: 3}).compareLast(1, &want, false); err != nil {
		t.Errorf("a deleted batch: %v", err)
	}
}

// recordingFetcher notes the committed log start that a lane restores.
type recordingFetcher struct {
	fetcher
	committed int64
}

func (c *recordingFetcher) RestoreLogStart(_ context.Context, _ repair.Partition, committed, start, _ int64) (int64, error) {
	c.committed = committed
	return start, nil
}

func TestLaneRestoresTheCommittedLogStart(t *testing.T) {
	g := fsm.NewGroup(1)
	for i, c := range []fsm.Command{
		fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: 1, Topic: 1, Name: "a", Total: 1, Partitions: []int32{0}}),
		fsm.AppendCommand(tpA, makeBatch(20, 10, 1)),
		fsm.Control(fsm.KindLogStart, fsm.LogStart{TP: tpA, Offset: 9}),
	} {
		if _, err := g.Apply(uint64(i+1), fsm.EncodeEntry(1, []fsm.Command{c})); err != nil {
			t.Fatal(err)
		}
	}
	a := wire(Config{DataDir: t.TempDir(), Logger: hclog.NewNullLogger()})
	if err := a.Open(nil); err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	c := &recordingFetcher{}
	a.fetcher = c
	l := newLane(newFeeder(a.Applier, 1, &memLog{group: 1, base: g.Encode()}), tpA, g.Topics[1], 3, g.Partitions[tpA])
	if _, err := (&connection{p: &pipe{l: l}}).restoreLogStart(t.Context(), 0, 20); err != nil || c.committed != 9 {
		t.Errorf("committed log start %d, %v", c.committed, err)
	}
}
