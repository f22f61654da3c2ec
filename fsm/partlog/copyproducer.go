package partlog

import (
	"slices"

	"lockstep/kafkawire"
)

// The applier writes committed batches to the broker under its own producer id. In a log with transactions its sequence cannot be
// computed from offsets, so a replica copied from a peer cannot recover it across gaps. The copy uses a separate producer id
// instead, the copy producer: epoch 0, sequence = offset. Its batches form the log's flat part: a prefix of committed records
// without their transactions. The broker has seen no other producer by then, so it accepts any first sequence from each.

// copyProducerDistance separates a topic's copy producer id from its applier's. Topic ids never reach it.
const copyProducerDistance = int64(1) << 60

func copyProducerID(topic uint64) int64 { return ProducerID(topic) + copyProducerDistance }

func isCopyProducer(producer int64) bool {
	return producer >= copyProducerID(0) && producer <= copyProducerID(maxTopic)
}

// ByCopyProducer reports whether the item is in the flat part of a copy.
func (h Header) ByCopyProducer() bool { return isCopyProducer(h.Producer) }

// FlatEndAfter returns where the flat part of a copy ends once it has this item, if that was at end before. A flat part that
// grows is taken to reach the copy's target, so that its end is stored only twice.
func (h Header) FlatEndAfter(end, target int64) int64 {
	switch {
	case !h.ByCopyProducer():
		return min(end, h.Base)
	case h.End() > end:
		return max(h.End(), target)
	}
	return end
}

// producerFields returns the producer id, epoch and sequence for a batch that is built at this position.
func (p Position) producerFields(topic uint64) (producer int64, s EpochSequence) {
	if p.Flat {
		return copyProducerID(topic), Adopted(p.Offset)
	}
	return ProducerID(topic), p.Next
}

// Flattened rewrites a batch as the copy producer's, outside any transaction. ok is false if the destination would not accept it.
func (it Item) Flattened(topic uint64, d Destination) (_ Item, ok bool) {
	takesRecords := IsComplete(it.Batch) || d.Gaps && it.Batch.Count() != 0
	if !takesRecords || it.Batch.TimesMoved() || it.Batch.TimestampTypeAppend() {
		return Item{}, false
	}
	b := slices.Clone(it.Batch)
	producer, s := Position{Offset: it.Base, Flat: true}.producerFields(topic)
	kafkawire.LeaveTransaction(b)
	kafkawire.SetProducer(b, producer, s.Epoch, s.Sequence)
	return Of(b), true
}

// mayReplace reports whether an item of a flat part may replace other. Only their end offsets can be compared.
func (it Item) mayReplace(other Item, compacted bool) bool {
	if !it.ByCopyProducer() || it.End() != other.End() {
		return false
	}
	return compacted || it.Kind == Filler || other.ByCopyProducer()
}

// NeedsFlatCopy reports whether a log with this batch can only be adopted by flat copies: it has
// transactions, or is a flat copy itself.
func NeedsFlatCopy(b kafkawire.Batch) bool { return OfTransaction(b) || isCopyProducer(b.ProducerID()) }

// ByNode reports whether a node of this or an earlier cluster wrote the batch.
func ByNode(b kafkawire.Batch) bool { return b.ProducerID() >= producerBase }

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

// InTheWay reports whether a log that ends at end must not be adopted under a topic id: an earlier cluster wrote it under the
// same id, so the broker's producer state would reject the new applier's first batch.
func (s Sender) InTheWay(topic uint64, end int64) bool {
	return s.Of(topic) && (isCopyProducer(s.Producer) || EpochSequence{s.Epoch, s.Last, true}.after(1) != Adopted(end))
}
