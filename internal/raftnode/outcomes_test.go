package raftnode

import (
	"testing"

	"lockstep/fsm"
)

// Outcomes that are kept for proposers hold no batches: under load some are always kept.
func TestOutcomesHoldNoBatches(t *testing.T) {
	var f outcomeTracker
	f.beginProposal()
	batch := make([]byte, 1<<20)
	for i := range uint64(3) {
		f.noteApplied(appliedEntry{index: i + 1, term: 1, results: []fsm.Result{{BaseOffset: int64(i), Batch: batch}}})
	}
	for _, a := range f.recent {
		for _, r := range a.results {
			if r.Batch != nil {
				t.Fatalf("the results of entry %d hold a batch of %d bytes", a.index, len(r.Batch))
			}
		}
	}
	known, forget := f.outcomeOf(2, 1)
	defer forget()
	if got := <-known; got.err != nil || len(got.results) != 1 || got.results[0].BaseOffset != 1 {
		t.Errorf("entry 2 became %+v", got)
	}
	f.endProposal()
	if len(f.recent) != 0 {
		t.Error("results are kept without a proposal in flight")
	}
}
