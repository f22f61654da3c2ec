package apply

import (
	"fmt"

	"lockstep/fsm/partlog"
	"lockstep/internal/repair"
	"lockstep/kafkawire"
)

// mayContinue reports whether the broker's log, which ends inside this batch, may be an
// unfinished copy of a compacted log, or have the first parts of the batch (keyless.go). Such parts
// are batches of their own, with the same identity and sequences.
func (it *committedBatch) mayContinue(at *attachment) bool {
	return at.last != nil && partlog.LastOffset(at.last)+1 == at.end && it.Continues(partlog.Of(at.last))
}

// appendRest replaces the first pending batch by the part that the broker lacks.
func (at *attachment) appendRest() error {
	p := at.p
	it := &p.pending[0]
	rest, err := it.from(p.l.tp.Topic, at.end)
	if err != nil {
		return repair.CauseDivergent.Errorf("the broker's log ends at offset %d, inside the committed batch %d+%d, which cannot be split: %v",
			at.end, it.Base, it.Count, err)
	}
	freed := load{bytes: it.size() - rest.size(), pinned: int64(it.pinned)}
	p.pending[0] = rest
	at.noteAgreed()
	p.last = nil // the batch before it is not a committed one
	p.advance(at.end, freed)
	return nil
}

// from returns the part of the batch that begins at an offset inside it.
func (it *committedBatch) from(topic uint64, offset int64) (committedBatch, error) {
	b, _, err := kafkawire.ParseBatch(it.stampedCopy(topic))
	if err != nil {
		return committedBatch{}, fmt.Errorf("read the batch at offset %d: %w", it.Base, err)
	}
	var records []kafkawire.Record
	err = kafkawire.VisitRecords(b, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
		if it.Base+int64(r.OffsetDelta) >= offset {
			records = append(records, r)
		}
		return true
	})
	if err != nil {
		return committedBatch{}, err
	}
	rest, err := it.RecordsAt(topic, offset, b.Codec(), records)
	if err != nil {
		return committedBatch{}, err
	}
	return it.part(rest), nil
}
