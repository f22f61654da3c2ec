package apply

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/repair"
	"lockstep/internal/stamp"
	"lockstep/kafkawire"
)

// mayContinue reports whether the broker's log, which ends inside this batch, may be an
// unfinished copy of a compacted log. Such a copy has batches of its own, with the same
// sequences.
func (it *committedBatch) mayContinue(at *attachment) bool {
	if at.last == nil || stamp.LastOffset(at.last)+1 != at.end || at.last.ProducerEpoch() != it.epoch {
		return false
	}
	there := stamp.Of(at.last).After(int64(at.last.LastOffsetDelta()) + 1)
	return there == it.stamp().After(at.end-it.base)
}

// stamp returns the applier's identity on the batch.
func (it *committedBatch) stamp() stamp.Stamp { return stamp.New(it.epoch, it.seq) }

// appendRest replaces the first pending batch by the part that the broker lacks.
func (at *attachment) appendRest() error {
	p := at.p
	it := &p.pending[0]
	rest, err := it.from(p.l.tp.Topic, at.end)
	if err != nil {
		return repair.CauseDivergent.Errorf("the broker's log ends at offset %d, inside the committed batch %d+%d, which cannot be split: %v",
			at.end, it.base, it.count, err)
	}
	freed := load{bytes: it.size() - rest.size()}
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
		return committedBatch{}, fmt.Errorf("read the batch at offset %d: %w", it.base, err)
	}
	var records []kafkawire.Record
	err = kafkawire.VisitRecords(b, stamp.MaxRecordBytes, func(r kafkawire.Record) bool {
		if it.base+int64(r.OffsetDelta) >= offset {
			records = append(records, r)
		}
		return true
	})
	if err != nil {
		return committedBatch{}, err
	}
	here := it.stamp().After(offset - it.base)
	raw, err := kafkawire.AppendBatch(nil, b.Codec(), records, fsm.ApplierProducerID(topic), here.Epoch, here.Sequence)
	if err != nil {
		return committedBatch{}, err
	}
	return it.part(raw, offset)
}

// part returns raw, which holds some of this batch's records, as a batch that begins at offset
// base.
func (it *committedBatch) part(raw []byte, base int64) (committedBatch, error) {
	made, _, err := kafkawire.ParseBatch(raw)
	if err != nil {
		return committedBatch{}, fmt.Errorf("make a part of the batch at offset %d: %w", it.base, err)
	}
	return storedBatch(it.index, base, made), nil
}
