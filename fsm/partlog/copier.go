package partlog

import (
	"slices"

	"lockstep/kafkawire"
)

// In a log with transactions the applier's sequence does not follow from offsets, so a copy cannot
// know it where its source has a gap. It writes what it makes itself as a producer of its own, the
// copier: epoch 0, and the offset as sequence. A copier's items are the beginning of a broker's log,
// its flat part. So the broker knows no other producer yet, and takes any sequence from each.

// copierDistance separates a topic's copier from its applier. Topic ids never reach it.
const copierDistance = int64(1) << 60

func copierID(topic uint64) int64 { return ProducerID(topic) + copierDistance }

func isCopier(producer int64) bool {
	return producer >= copierID(0) && producer <= copierID(maxTopic)
}

// ByCopier reports whether the item is in the flat part of a copy.
func (h Header) ByCopier() bool { return isCopier(h.Producer) }

// maker returns the identity of an item that is made here.
func (p Position) maker(topic uint64) (producer int64, s Stamp) {
	if p.Flat {
		return copierID(topic), Adopted(p.Offset)
	}
	return ProducerID(topic), p.Next
}

// Flattened returns a broker's batch of records as the copier's, outside any transaction. ok is false
// if a broker would not take it as it is.
func (it Item) Flattened(topic uint64) (_ Item, ok bool) {
	if b := it.Batch; !IsComplete(b) || b.TimesMoved() || b.TimestampTypeAppend() {
		return Item{}, false
	}
	b := slices.Clone(it.Batch)
	producer, s := Position{Offset: it.Base, Flat: true}.maker(topic)
	kafkawire.LeaveTransaction(b)
	kafkawire.StampInPlace(b, producer, s.Epoch, s.Sequence)
	return Of(b), true
}

// standsFor reports whether an item of a flat part may be where another one ends. Nothing but the end
// can be compared.
func (it Item) standsFor(other Item, compacted bool) bool {
	return it.ByCopier() && it.End() == other.End() && (compacted || it.Kind == Filler || other.ByCopier())
}

// NeedsFlatCopy reports whether a log with this batch can only be adopted by flat copies: it has
// transactions, or is a flat copy itself.
func NeedsFlatCopy(b kafkawire.Batch) bool { return OfTransaction(b) || isCopier(b.ProducerID()) }

// Sender is what a broker remembers of a producer in a partition.
type Sender struct {
	Producer int64
	Epoch    int16
	Last     int32 // the sequence of its last record
}

// SenderOf returns what a broker remembers after a batch.
func SenderOf(b kafkawire.Batch) Sender {
	return Sender{b.ProducerID(), b.ProducerEpoch(), Stamp{Sequence: b.BaseSequence()}.after(int64(b.LastOffsetDelta())).Sequence}
}

// Of reports whether the sender is the applier or the copier of a topic id.
func (s Sender) Of(topic uint64) bool {
	return s.Producer == ProducerID(topic) || s.Producer == copierID(topic)
}

// InTheWay reports whether a log that ends at an offset must not be adopted under a topic id: an earlier
// cluster wrote it under that id, and the broker would refuse the new applier's first batch.
func (s Sender) InTheWay(topic uint64, end int64) bool {
	return s.Of(topic) && (isCopier(s.Producer) || Stamp{s.Epoch, s.Last, true}.after(1) != Adopted(end))
}
