package partlog

import "lockstep/kafkawire"

// An item may be written to a broker in parts. Each part keeps the item's producer id and epoch, with the sequences of its own
// offsets. So the parts of a transactional batch commit or abort with it.

// RecordsAt returns the part with these records that begins at an offset of the item.
func (it Item) RecordsAt(topic uint64, offset int64, codec int8, records []kafkawire.Record) (Item, error) {
	if it.Kind != Transactional {
		return it.At(offset).NewRecords(topic, codec, records)
	}
	raw, err := kafkawire.AppendBatch(nil, codec, records, it.Producer, it.Epoch, it.sequenceAt(offset))
	if err != nil {
		return Item{}, err
	}
	return madeInTransaction(offset, raw)
}

// FillerAt is RecordsAt for a filler.
func (it Item) FillerAt(topic uint64, offset int64, count int32) (Item, error) {
	if it.Kind != Transactional {
		return it.At(offset).NewFiller(topic, count)
	}
	return madeInTransaction(offset, kafkawire.AppendFiller(nil, count, it.Producer, it.Epoch, it.sequenceAt(offset)))
}

// From returns the rest of the item, from an offset inside it on.
func (it Item) From(topic uint64, offset int64) (Item, error) {
	if it.Batch.IsGapFiller() {
		return it.At(offset).newGapFiller(topic, int32(it.End()-offset))
	}
	var records []kafkawire.Record
	err := kafkawire.VisitRecords(it.Batch, MaxRecordBytes, func(r kafkawire.Record) bool {
		if it.Base+int64(r.OffsetDelta) >= offset {
			records = append(records, r)
		}
		return true
	})
	if err != nil {
		return Item{}, err
	}
	return it.RecordsAt(topic, offset, it.Batch.Codec(), records)
}

// IsRestOf reports whether h is a suffix of whole, as From returns it. An uncompacted log has such a part only at its start: a
// broker that lost everything above its log start offset restarts there, even in the middle of a batch.
func (h Header) IsRestOf(whole Header) bool {
	isSuffix := h.Base > whole.Base && h.End() == whole.End()
	sameProducer := h.Producer == whole.Producer && h.Epoch == whole.Epoch
	return isSuffix && sameProducer && h.Outcome == Undecided && h.Sequence == whole.sequenceAt(h.Base)
}

// Continues reports whether the rest of the item may follow last, a broker's batch that ends inside it. After the copy producer's
// batches (see copyproducer.go) the broker accepts any sequence.
func (it Item) Continues(last Item) bool {
	if last.ByCopyProducer() {
		return true
	}

	kindFits := (last.Kind == Transactional) == (it.Kind == Transactional) && last.Kind != Marker
	sameProducer := last.Producer == it.Producer && last.Epoch == it.Epoch
	return kindFits && sameProducer && last.sequenceAt(last.End()) == it.sequenceAt(last.End())
}

// sequenceAt returns the sequence that the item's own producer has at an offset.
func (h Header) sequenceAt(offset int64) int32 {
	return EpochSequence{Sequence: h.Sequence}.after(offset - h.Base).Sequence
}

func madeInTransaction(offset int64, raw []byte) (Item, error) {
	if len(raw) >= kafkawire.BatchHeaderLen {
		kafkawire.MarkTransactional(raw)
	}
	return Position{Offset: offset}.made(raw)
}
