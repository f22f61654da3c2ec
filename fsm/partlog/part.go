package partlog

import "lockstep/kafkawire"

// A broker may get an item in parts. Each part has the item's identity, and the sequences of its own
// offsets. So the parts of a transaction's batch are committed or aborted with it.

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

// FillerAt is RecordsAt for a part without clients' records.
func (it Item) FillerAt(topic uint64, offset int64, count int32) (Item, error) {
	if it.Kind != Transactional {
		return it.At(offset).NewFiller(topic, count)
	}
	return madeInTransaction(offset, kafkawire.AppendFiller(nil, count, it.Producer, it.Epoch, it.sequenceAt(offset)))
}

// From returns the rest of the item, from an offset inside it on.
func (it Item) From(topic uint64, offset int64) (Item, error) {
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

// IsRestOf reports whether the header is that of a result of From. A log that is not compacted has such a part only at
// its start: a broker that lost all above its log start begins anew there, also inside a batch.
func (h Header) IsRestOf(whole Header) bool {
	return h.Base > whole.Base && h.End() == whole.End() && h.Outcome == Undecided &&
		h.Producer == whole.Producer && h.Epoch == whole.Epoch && h.Sequence == whole.sequenceAt(h.Base)
}

// Continues reports whether the rest of the item may follow a broker's item that ends inside it. Behind
// a flat part the broker takes any sequence.
func (it Item) Continues(last Item) bool {
	return last.ByCopyProducer() || (last.Kind == Transactional) == (it.Kind == Transactional) && last.Kind != Marker &&
		last.Producer == it.Producer && last.Epoch == it.Epoch && last.sequenceAt(last.End()) == it.sequenceAt(last.End())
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
