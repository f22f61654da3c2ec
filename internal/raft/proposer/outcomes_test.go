package proposer

import (
	"testing"

	"lockstep/fsm"
)

func TestOutcomesAreKeptWhileAProposalIsInFlight(t *testing.T) {
	var f Outcomes
	f.beginProposal()
	for i := range uint64(3) {
		f.NoteApplied(i+1, 1, []fsm.Result{{BaseOffset: int64(i)}})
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
