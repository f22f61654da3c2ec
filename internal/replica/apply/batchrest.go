package apply

import (
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
)

// mayContinue reports whether the rest of a batch may follow the broker's log, which ends inside it.
// An empty log does so if the broker kept its log start in a power cut, and lost the batch around it.
// A compacted log may be an unfinished copy, or have the first parts of the batch (keyless.go). Such
// parts are batches of their own, with the same identity and sequences.
func (at *attachment) mayContinue(it *backlog.Item) bool {
	if at.start == at.end {
		return true
	}
	return at.p.l.compacted.Load() && at.last != nil && partlog.LastOffset(at.last)+1 == at.end && it.Continues(partlog.Of(at.last))
}

// appendRest replaces the first pending batch by the part that the broker lacks.
func (at *attachment) appendRest() error {
	p := at.p
	it := &p.pending[0]
	made, err := it.From(p.l.tp.Topic, at.end)
	if err != nil {
		return repair.CauseDivergent.Errorf("the broker's log ends at offset %d, inside the committed batch %d+%d, which cannot be split: %v",
			at.end, it.Base, it.Count, err)
	}
	rest := it.Part(made)
	freed := backlog.Load{Bytes: it.Size() - rest.Size(), Pinned: int64(it.Pinned)}
	p.pending[0] = rest
	at.noteAgreed()
	p.last = nil // the batch before it is not a committed one
	p.advance(at.end, freed)
	return nil
}
