package repair

import (
	"encoding/binary"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

func (p *partLog) size() (bytes int) {
	for _, b := range p.batches {
		bytes += len(b)
	}
	return bytes
}

// setAppendTime makes the batches look like those that a broker stamped before they were adopted.
func (p *partLog) setAppendTime(t *testing.T) {
	for _, b := range p.batches {
		if b.IsControl() {
			continue
		}

		b[22] |= 0x08
		binary.BigEndian.PutUint64(b[35:], 1_700_000_077_000)
		if !kafkawire.MarkAppendTime(sealed(b)) {
			t.Fatal("the batch cannot be copied")
		}
		binary.BigEndian.PutUint64(b[27:], uint64(b.BaseTimestamp()-1)) // as if the producer's times differed
		sealed(b)
	}
}

// Kafka never merges batches, so a batch for each run of survivors would take its room for good.
func TestStagedCopyIsAsLargeAsItsSource(t *testing.T) {
	for name, tt := range map[string]struct{ transactions, appendTime bool }{
		"plain": {}, "transactions": {true, false}, "append time": {false, true}, "both": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			const keys = "abcdefghijklmnopqrstuvwxyz"
			w := newTxnWorld(t, true, 1)
			for range 10 {
				if tt.transactions {
					w.write(0, keys)
					w.end(0, partlog.Commit)
				} else {
					w.plain(keys)
				}
			}

			peer := w.peer(2)
			peer.cleanTransactions(w.copyWorld, peer.end, func(offset int64) bool { return offset%3 == 1 })
			if tt.appendTime {
				peer.setAppendTime(t)
			}

			if err := (&loadedLog{w: w.copyWorld}).stage(-1); err != nil || w.p.gaps == 0 {
				t.Fatalf("%d gaps are noted: %v", w.p.gaps, err)
			}
			w.sameCommitted(peer)
			if got, source := w.local.size(), peer.size(); got > source*12/10 {
				t.Errorf("the copy has %d bytes in %d batches, its source %d in %d", got, len(w.local.batches), source, len(peer.batches))
			}
		})
	}
}

// Without a gap between the batches, only a thinned one shows that a tombstone may be missing.
func TestThinnedBatchOfAFlatPartCountsAsAGap(t *testing.T) {
	w := newTxnWorld(t, true, 1)
	w.plain("abc")
	w.plain("def")
	w.write(0, "g")
	peer := w.peer(2)
	peer.cleanTransactions(w.copyWorld, peer.end, func(offset int64) bool { return offset == 4 })

	if err := (&loadedLog{w: w.copyWorld}).stage(-1); err != nil || w.p.gaps == 0 {
		t.Fatalf("%d gaps are noted: %v", w.p.gaps, err)
	}
}
