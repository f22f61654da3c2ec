package partlog

import (
	"slices"

	"lockstep/kafkawire"
)

// In a log with transactions the applier's sequence does not follow from offsets, so a replica that is copied from a
// peer cannot know it where the source has a gap. It writes its own batches as the copy producer: epoch 0, and the
// offset as sequence. These are the beginning of a broker's log, its flat part: committed records without their
// transactions. So the broker knows no other producer yet, and accepts any sequence from each.

// copyProducerDistance separates a topic's copy producer id from its applier's. Topic ids never reach it.
const copyProducerDistance = int64(1) << 60

func copyProducerID(topic uint64) int64 { return ProducerID(topic) + copyProducerDistance }

func isCopyProducer(producer int64) bool {
	return producer >= copyProducerID(0) && producer <= copyProducerID(maxTopic)
}

// ByCopyProducer reports whether the item is in the flat part of a copy.
func (h Header) ByCopyProducer() bool { return isCopyProducer(h.Producer) }

// maker returns the identity of an item that is made here.
func (p Position) maker(topic uint64) (producer int64, s EpochSequence) {
	if p.Flat {
		return copyProducerID(topic), Adopted(p.Offset)
	}
	return ProducerID(topic), p.Next
}

// Flattened returns a broker's batch of records as the copy producer's, outside any transaction. ok is false if a
// broker would not take it as it is.
func (it Item) Flattened(topic uint64) (_ Item, ok bool) {
	if b := it.Batch; !IsComplete(b) || b.TimesMoved() || b.TimestampTypeAppend() {
		return Item{}, false
	}
	b := slices.Clone(it.Batch)
	producer, s := Position{Offset: it.Base, Flat: true}.maker(topic)
	kafkawire.LeaveTransaction(b)
	kafkawire.SetProducer(b, producer, s.Epoch, s.Sequence)
	return Of(b), true
}

// standsFor reports whether an item of a flat part may be where another one ends. Nothing but the end
// can be compared.
func (it Item) standsFor(other Item, compacted bool) bool {
	return it.ByCopyProducer() && it.End() == other.End() && (compacted || it.Kind == Filler || other.ByCopyProducer())
}

// NeedsFlatCopy reports whether a log with this batch can only be adopted by flat copies: it has
// transactions, or is a flat copy itself.
func NeedsFlatCopy(b kafkawire.Batch) bool { return OfTransaction(b) || isCopyProducer(b.ProducerID()) }

// Sender is what a broker remembers of a producer in a partition.
type Sender struct {
	Producer int64
	Epoch    int16
	Last     int32 // the sequence of its last record
}

// SenderOf returns what a broker remembers after a batch.
func SenderOf(b kafkawire.Batch) Sender {
	return Sender{b.ProducerID(), b.ProducerEpoch(), EpochSequence{Sequence: b.BaseSequence()}.after(int64(b.LastOffsetDelta())).Sequence}
}

// Of reports whether the sender is the applier or the copy producer of a topic id.
func (s Sender) Of(topic uint64) bool {
	return s.Producer == ProducerID(topic) || s.Producer == copyProducerID(topic)
}

// InTheWay reports whether a log that ends at an offset must not be adopted under a topic id: an earlier
// cluster wrote it under that id, and the broker would refuse the new applier's first batch.
func (s Sender) InTheWay(topic uint64, end int64) bool {
	return s.Of(topic) && (isCopyProducer(s.Producer) || EpochSequence{s.Epoch, s.Last, true}.after(1) != Adopted(end))
}
