package readopt

import (
	"cmp"
	"context"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
)

// senders returns the batches by which the new partition recognizes retries. direct are those that were written directly to the
// broker, after the node's last batch.
func (j *job) senders(ctx context.Context, p partition, direct []fsm.AdoptedBatch) ([]fsm.AdoptedBatch, error) {
	var appended []partlog.Header
	if _, lost := p.loss(); !lost && p.intact >= p.committed.LogStart && p.intact < min(p.end, p.committed.NextOffset) {
		var err error
		if appended, err = j.scan.Appended(ctx, j.old.ID, p.tp.Partition, p.intact, p.end); err != nil {
			return nil, err
		}
	}
	return p.senders(p.shifted(appended), direct), nil
}

// shiftedBatch is a committed batch that the broker has appended at another offset, after a direct write.
type shiftedBatch struct{ committed, actual, count int64 }

// shifted returns those of the applier's batches that continue the intact log. Only their sequences show which batches they are.
func (p partition) shifted(appended []partlog.Header) (all []shiftedBatch) {
	offset := p.intact
	for _, h := range appended {
		at := partlog.Position{Offset: offset, Next: h.EpochSequence()}
		if offset+int64(h.Count) > p.committed.NextOffset || !p.committed.NoTransactionsFrom(at) {
			break
		}
		all = append(all, shiftedBatch{committed: offset, actual: h.Base, count: int64(h.Count)})
		offset += int64(h.Count)
	}
	return all
}

// senders keeps only batches that the broker has, because the retry of any other must be appended.
func (p partition) senders(shifted []shiftedBatch, direct []fsm.AdoptedBatch) []fsm.AdoptedBatch {
	forgotten := make(map[int64]bool) // these producers may continue with any sequence
	for _, b := range direct {
		forgotten[b.Producer] = true
	}

	var kept []fsm.AdoptedBatch
	for _, b := range p.committed.RememberedBatches() {
		if offset, found := p.locate(b, shifted); found {
			b.Offset = offset
			kept = append(kept, b)
		} else if b.Offset < p.acknowledged { // its producer may not retry it, and the next sequence would be out of order
			forgotten[b.Producer] = true
		}
	}

	kept = slices.DeleteFunc(kept, func(b fsm.AdoptedBatch) bool { return forgotten[b.Producer] })
	kept = append(kept, direct...)
	slices.SortFunc(kept, func(a, b fsm.AdoptedBatch) int { return cmp.Compare(a.Offset, b.Offset) })
	return kept
}

// locate returns the offset that a client's batch has on the broker. It may be a part of a merged batch.
func (p partition) locate(b fsm.AdoptedBatch, shifted []shiftedBatch) (offset int64, found bool) {
	end := b.Offset + int64(b.Count)
	if end <= p.intact {
		return b.Offset, true
	}
	for _, s := range shifted {
		if b.Offset >= s.committed && end <= s.committed+s.count {
			return s.actual + b.Offset - s.committed, true
		}
	}
	return 0, false
}
