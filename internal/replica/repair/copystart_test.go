package repair

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

func TestCopyOfALogThatBeginsAboveZero(t *testing.T) {
	for name, edit := range map[string]func(w *copyWorld, p *partLog) (start, first int64){
		"at a batch": func(w *copyWorld, p *partLog) (int64, int64) {
			at := w.full.batches[13].BaseOffset()
			return at, at
		},
		"inside a batch": func(w *copyWorld, p *partLog) (int64, int64) {
			for _, b := range w.full.batches[13:] {
				if b.Count() > 2 {
					return b.BaseOffset() + 1, b.BaseOffset()
				}
			}
			return 0, 0
		},
		"at its end": func(w *copyWorld, p *partLog) (int64, int64) { return p.end, p.end },
	} {
		w := newCopyWorld(t, false)
		w.many(16)
		w.recover(2)
		w.many(12)
		p := w.peer(2)
		start, first := edit(w, p)
		if _, err := p.DeleteRecords(t.Context(), "", 0, start); err != nil {
			t.Fatal(err)
		}
		if err := w.fill(copyContext(t)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		w.same(p)
		if !w.local.batches[0].IsFiller() {
			t.Fatalf("%s: no filler", name)
		}
		now, err := w.c.RestoreLogStart(t.Context(), w.p, 0, 0, w.local.end)
		if err != nil || now != start || w.local.start != start {
			t.Errorf("%s: log start %d, %v, want %d", name, now, err, start)
		}
		// After a restart the process does not know the log start, and finds it.
		w.local.start, w.local.deletes = 0, nil
		w.local.batches = slices.Insert(slices.Clone(p.batches), 0, kafkawire.Batch(kafkawire.AppendFiller(nil, int32(first), w.full.pid, 0, 0)))
		clear(w.c.logStarts)
		if now, err = w.c.RestoreLogStart(t.Context(), w.p, 0, 0, w.local.end); err != nil || now != first {
			t.Errorf("%s: after a crash the log start is %d, %v, want %d", name, now, err, first)
		}
		if now, err = w.c.RestoreLogStart(t.Context(), w.p, 0, now, w.local.end); err != nil || now != first || len(w.local.deletes) != 1 {
			t.Errorf("%s: once more: %d, %v, %v", name, now, err, w.local.deletes)
		}
	}
}

func TestLogStartIsFoundAfterManyFillers(t *testing.T) {
	w := newCopyWorld(t, false)
	w.commit(3, 10)
	for _, n := range []int{0, 1, 2, 3, 50, 51} {
		w.local.empty()
		pid, next := w.full.pid, partlog.EpochStart(0)
		for range n {
			if err := w.local.append(kafkawire.AppendFiller(nil, 100, pid, next.Epoch, next.Sequence)); err != nil {
				t.Fatal(err)
			}
			next.Sequence += 100
		}
		for i := range 7 {
			b := slices.Clone([]byte(wiretest.WithProducer(w.full.batches[0], pid, 0, next.Sequence)))
			if err := w.local.append(b); err != nil {
				t.Fatalf("%d fillers, batch %d: %v", n, i, err)
			}
			next.Sequence += 3
		}
		reads := w.local.reads
		start, err := w.c.RestoreLogStart(t.Context(), w.p, 0, 0, w.local.end)
		if err != nil || start != int64(100*n) {
			t.Errorf("%d fillers: log start %d, %v", n, start, err)
		}
		if reads = w.local.reads - reads; n == 0 && reads != 1 || reads > 20 {
			t.Errorf("%d fillers: %d reads", n, reads)
		}
	}
}

func TestCompactedTopicsKeepTheirFillers(t *testing.T) {
	w := newCopyWorld(t, true)
	w.c.logStarts[copyTP] = 5
	w.local.policy, w.local.end = true, 9
	start, err := w.c.RestoreLogStart(t.Context(), w.p, 0, 0, 9)
	if err != nil || start != 0 || !slices.Equal(w.local.deletes, []int64{5}) {
		t.Errorf("log start %d, %v, asked for %v", start, err, w.local.deletes)
	}
}

var errStopHere = errors.New("stop here")

func TestCopyOfACompactedLogKeepsItsRecords(t *testing.T) {
	for round := range 8 {
		w := newCopyWorld(t, true)
		for range 3 {
			for range 15 {
				w.commit(int32(1+w.rng.IntN(12)), w.rng.IntN(40))
			}
			if round%2 == 0 {
				w.recover(w.want().Epoch + 2)
			}
		}
		p := w.peer(2)
		keep := 1 + round%4
		p.compact(t, w.rng, func(int64) bool { return w.rng.IntN(5) < keep })
		if round == 7 {
			p.compact(t, w.rng, func(int64) bool { return false })
		}
		// The copy is interrupted several times.
		for tries := 0; ; tries++ {
			left := w.rng.IntN(40)
			err := w.c.Fill(copyContext(t), w.p, w.local.end, w.local.last(), w.want(), func(base int64, b kafkawire.Batch) error {
				left--
				if left < 0 && tries < 6 {
					return errStopHere
				}
				return w.local.append(produced(b))
			})
			if err == nil {
				break
			}
			if !errors.Is(err, errStopHere) {
				t.Fatalf("round %d: %v", round, err)
			}
		}
		w.same(p)
		// The copy is compacted and copied again.
		second := w.local.copyOf(w.local.end)
		second.compact(t, w.rng, func(int64) bool { return w.rng.IntN(4) > 0 })
		w.peers.logs[2] = second
		w.local.empty()
		if err := w.fill(copyContext(t)); err != nil {
			t.Fatalf("round %d, copy of a copy: %v", round, err)
		}
		w.same(second)
	}
}

// If a broker set the timestamps, the records in a copy of a compacted log have them as their
// own, because the copy's cleaner uses them.
func TestCopyOfACompactedLogWithLogAppendTime(t *testing.T) {
	w := newCopyWorld(t, true)
	for range 10 {
		w.commit(int32(2+w.rng.IntN(12)), 10)
	}
	p := w.peer(2)
	for i, b := range p.batches {
		var records []kafkawire.Record
		if err := kafkawire.VisitRecords(b, 1<<30, func(r kafkawire.Record) bool {
			r.TimestampMs += int64(r.OffsetDelta)
			records = append(records, r)
			return true
		}); err != nil {
			t.Fatal(err)
		}
		raw, err := kafkawire.AppendBatch(nil, b.Codec(), records, b.ProducerID(), b.ProducerEpoch(), b.BaseSequence())
		if err != nil {
			t.Fatal(err)
		}
		copy(raw, b[:8])
		raw[22] |= 0x08
		binary.BigEndian.PutUint64(raw[35:], 1_700_000_077_000)
		if p.batches[i] = sealed(raw); !kafkawire.MarkAppendTime(p.batches[i]) {
			t.Fatal("the batch cannot be copied")
		}
	}
	if err := w.fill(copyContext(t)); err != nil {
		t.Fatal(err)
	}
	w.same(p)
	for _, b := range w.local.batches {
		if b.BaseTimestamp() != 1_700_000_077_000 {
			t.Errorf("the records at offset %d have the time %d", b.BaseOffset(), b.BaseTimestamp())
		}
	}
}

// If the peer holds more than the copy needs, the Raft log provides the rest, even if one batch
// of the peer has both.
func TestCopyOfACompactedLogEndsWhereItShould(t *testing.T) {
	w := newCopyWorld(t, true)
	for range 20 {
		w.commit(int32(1+w.rng.IntN(12)), 10)
	}
	want := w.group.OnlyPartition(copyTP).Partitions[copyTP]
	for range 20 {
		w.commit(int32(1+w.rng.IntN(12)), 10)
	}
	p := w.peer(2)
	p.compact(t, w.rng, func(offset int64) bool { return offset < want.NextOffset/2 || offset > want.NextOffset+20 })
	// The peer has a copy too, with one filler across the end of this one.
	if err := w.fill(copyContext(t)); err != nil {
		t.Fatal(err)
	}
	second := w.local.copyOf(w.local.end)
	i := slices.IndexFunc(second.batches, func(b kafkawire.Batch) bool {
		return b.BaseOffset() < want.NextOffset && partlog.LastOffset(b) >= want.NextOffset
	})
	if i < 0 || !second.batches[i].IsFiller() {
		t.Fatal("no filler stands across the end: the test shows nothing")
	}
	w.peers.logs[2] = second
	w.local.empty()
	err := w.c.Fill(copyContext(t), w.p, 0, nil, want, func(_ int64, b kafkawire.Batch) error { return w.local.append(produced(b)) })
	if err != nil {
		t.Fatal(err)
	}
	if w.local.end != want.NextOffset || w.local.seq != want.Sequence {
		t.Errorf("ends at offset %d sequence %d, want %d and %d", w.local.end, w.local.seq, want.NextOffset, want.Sequence)
	}
}

// The committed log start counts, whatever the peers have.
func TestCommittedLogStartIsRestored(t *testing.T) {
	w := newCopyWorld(t, false)
	for range 5 {
		w.commit(4, 10)
	}
	w.local.become(w.full, w.full.end)
	if start, err := w.c.RestoreLogStart(t.Context(), w.p, 9, 0, w.local.end); err != nil || start != 9 || w.local.start != 9 {
		t.Errorf("log start %d, %v", start, err)
	}
}

// If a copy continues after its own batches, the last one has no base offset yet.
func TestCopyContinuesAfterABatchWithoutOffset(t *testing.T) {
	w := newCopyWorld(t, false)
	w.many(12)
	w.peer(2)
	w.local.become(w.full, w.full.batches[9].BaseOffset())
	last := slices.Clone([]byte(w.local.last()))
	clear(last[:8])
	err := w.c.Fill(copyContext(t), w.p, w.local.end, last, w.want(), func(_ int64, b kafkawire.Batch) error { return w.local.append(produced(b)) })
	if err != nil {
		t.Fatal(err)
	}
	w.sameBatches()
}

// The batches that a copy makes show no sign of compaction, so they need the leader's mark again.
func TestCopyKeepsTheAppendTimeThatCompactionTook(t *testing.T) {
	for _, stamps := range []bool{true, false} {
		w := newCopyWorld(t, true)
		w.p.stamps = stamps
		for range 5 {
			w.commit(4, 10)
		}
		p := w.peer(2)
		p.compact(t, w.rng, func(offset int64) bool { return offset%4 != 1 })
		if err := w.fill(copyContext(t)); err != nil {
			t.Fatal(err)
		}
		stamped := 0
		for _, b := range w.local.batches {
			if err := kafkawire.VisitRecords(b, 1<<20, func(r kafkawire.Record) bool {
				if r.LogAppendTime {
					stamped++
				}
				return true
			}); err != nil {
				t.Fatal(err)
			}
		}
		if want := map[bool]int{true: 15}[stamps]; stamped != want {
			t.Errorf("LogAppendTime %v: %d records have the leader's mark, want %d", stamps, stamped, want)
		}
	}
}
