package retention

import (
	"encoding/binary"
	"testing"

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
		{300, long + 4, "the retention has passed since the adoption"},
	} {
		w.pass(step.passMs)
		if start := w.check(retention(1000, -1)); start != step.start {
			t.Errorf("when %s, the log starts at offset %d, want %d", step.why, start, step.start)
		}
	}
}
