package apply

import (
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// fillerAt replaces the batch of three records at an offset.
func fillerAt(offset byte) func(kafkawire.Batch) kafkawire.Batch {
	return func(b kafkawire.Batch) kafkawire.Batch {
		if b.BaseOffset() != int64(offset) {
			return b
		}
		f := kafkawire.Batch(kafkawire.AppendFiller(nil, 3, partlog.ProducerID(1), 0, int32(offset)))
		f[7] = offset
		return f
	}
}

// No deletion explains a filler between two records.
func TestScrubFindsAFillerBetweenRecords(t *testing.T) {
	t.Parallel()
	w, weak := newScrubbed(t, 1, nil)
	w.open(1, 1, "a", 0)
	for range 3 {
		w.commit(1, w.appendCmd(tpA, 3, 10))
	}
	w.settled()
	weak.set(func() { weak.batch = fillerAt(3) })
	w.wantQuarantine(tpA, "divergent: offset 3: there is no record")
}

// Fillers replace records that the source of a copy had deleted. They prove nothing, but the
// scrub checks what follows them.
func TestScrubPassesFillers(t *testing.T) {
	w, weak := newScrubbed(t, 1, nil)
	w.open(1, 1, "a", 0)
	for range 5 {
		w.commit(1, w.appendCmd(tpA, 3, 10))
	}
	w.settled()
	fill := fillerAt(0)
	weak.set(func() { weak.batch = fill })
	w.scrubbed()
	w.scrubbed()
	if s := w.applier.Scrub(); s.Findings > 0 {
		t.Fatalf("%+v", s)
	}
	weak.set(func() {
		weak.batch = func(b kafkawire.Batch) kafkawire.Batch {
			if b.BaseOffset() == 9 {
				b[len(b)-3] ^= 4
			}
			return fill(b)
		}
	})
	w.wantQuarantine(tpA, "corrupt: offset 9")
}
