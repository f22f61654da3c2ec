package retention

import (
	"encoding/binary"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// writeFillers appends offsets for which this broker's copy has fillers.
func (w *world) writeFillers(count int) {
	for range count {
		w.write(w.nowMs(), 1)
		offset := len(w.log.batches) - 1
		filler := kafkawire.AppendFiller(nil, 1, 1<<61, 0, 0)
		binary.BigEndian.PutUint64(filler, uint64(offset))
		w.log.batches[offset] = filler
	}
}

// A consumer whose committed offset lies in a filler would be reset, and might skip the records behind it.
func TestFillersDoNotExpireByTheirTimestamp(t *testing.T) {
	const long = 3000 // more than one round reads
	w := newWorld(t, false)
	w.writeFillers(long)
	w.write(w.nowMs()-500, 10)
	w.writeFillers(1)
	w.write(w.nowMs(), 10)
	w.writeFillers(1)
	w.pass(300)
	w.keepSpans()

	for _, step := range []struct {
		passMs uint32
		start  int64
		why    string
	}{
		{0, 0, "no record has expired"},
		{300, long + 1, "the first record has expired"},
		{500, long + 3, "the second record has expired"},
		{300, long + 3, "the retention has passed since the adoption, and no record follows the last filler"},
	} {
		w.pass(step.passMs)
		if start := w.check(retention(1000, -1)); start != step.start {
			t.Errorf("when %s, the log starts at offset %d, want %d", step.why, start, step.start)
		}
	}
}

// writeGap appends what a recovery leaves.
func (w *world) writeGap() {
	w.apply(0, fsm.Control(fsm.KindSkipOffsets, fsm.SkipOffsets{Gaps: []fsm.Gap{{TP: testTP, Fillers: 1}}}))
	filler := kafkawire.AppendGapFiller(nil, partlog.GapStep, 1<<61, 0, 0)
	binary.BigEndian.PutUint64(filler, uint64(len(w.log.batches)))
	w.log.batches = append(w.log.batches, make([]kafkawire.Batch, partlog.GapStep)...)
	w.log.batches[len(w.log.batches)-1] = filler
}

// A consumer that had read the lost records is still inside the gap.
func TestGapStaysUntilALaterRecordExpires(t *testing.T) {
	for _, config := range []map[string]string{retention(1000, -1), retention(1000, 100)} {
		w := newWorld(t, true)
		w.write(w.nowMs(), 10)
		w.writeGap()
		if start := w.check(config); start != 0 {
			t.Errorf("%v: the gap has moved the log start to %d", config, start)
		}

		w.pass(5000)
		for range 2 {
			if start := w.check(config); start != 1 {
				t.Errorf("%v: when the record before the gap has expired, the log starts at %d", config, start)
			}
		}
		w.write(w.nowMs(), 1000)
		if start := w.check(config); start != 1 {
			t.Errorf("%v: with a new record after the gap, the log starts at %d", config, start)
		}

		w.pass(5000)
		if start := w.check(config); start != partlog.GapStep+2 {
			t.Errorf("%v: when the new record has expired, the log starts at %d", config, start)
		}
	}
}

// A consumer that was stopped before a restore is inside the restore's gap, however long the topic stays idle afterwards.
func TestGapOfARestoreStaysUntilALaterRecordExpires(t *testing.T) {
	w := newWorld(t, false)
	w.write(w.nowMs(), 10)
	w.writeFillers(3000)
	w.keepSpans()
	w.pass(5000)
	if start := w.check(retention(1000, -1)); start != 1 {
		t.Errorf("when the restored record has expired, the log starts at offset %d", start)
	}

	w.write(w.nowMs(), 10)
	w.pass(900)
	if start := w.check(retention(1000, -1)); start != 1 {
		t.Errorf("with a new record after the gap, the log starts at offset %d", start)
	}

	clear(w.log.batches[1:3001])
	w.readings = readings{}
	if start := w.check(retention(1000, -1)); start != 1 {
		t.Errorf("when the log cleaner has removed the fillers, the log starts at offset %d", start)
	}

	w.write(w.nowMs(), 10)
	w.pass(500)
	if start := w.check(retention(1000, -1)); start != 3002 {
		t.Errorf("when the first new record has expired, the log starts at offset %d", start)
	}
}

// The gap that a restore leaves may be larger than retention.bytes.
func TestFillersDoNotCountTowardsTheSize(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		w := newWorld(t, false)
		w.compacted = compacted
		w.write(w.nowMs(), 1000)
		w.writeFillers(1000)
		w.keepSpans()

		if start := w.check(retention(-1, 10_000)); start != 0 {
			t.Errorf("compacted %v: the log has one record of 1,000 bytes, and starts at offset %d", compacted, start)
		}
	}
}
