// Package partlog defines what a partition's log holds: its items (batches and transaction markers), their producer
// ids, and how each advances the offset, the sequence and the hash. Brokers get batches from the applier, under its own
// producer id and sequence. The state machine and every reader of a broker's log use this package, so that they cannot
// disagree.
package partlog

import (
	"cmp"
	"fmt"
	"math"

	"lockstep/kafkawire"
)

// Kind says what an item is. README.md says how to add one.
type Kind byte

const (
	Records       Kind = iota // a batch of clients' records, or a part of a committed gap: see gap.go
	Filler                    // a placeholder batch that fills an offset gap in one broker's replica
	Transactional             // a batch of clients' records in a transaction
	Marker                    // commits or aborts a transaction

	// Kinds is the number of kinds.
	Kinds
)

// traits are what differs between the kinds.
var traits = [Kinds]struct {
	name      string
	committed bool // the state machine emits it, so every broker has it and the hash covers it
	sequenced bool // each of its offsets takes one of the applier's sequence numbers
}{
	Records:       {name: "records", committed: true, sequenced: true},
	Filler:        {name: "filler", sequenced: true},
	Transactional: {name: "transactional records", committed: true},
	Marker:        {name: "marker", committed: true},
}

func (k Kind) String() string { return traits[k].name }

// Committed reports whether items of this kind come from the Raft log. Fillers only pad offset gaps in a copied replica.
func (k Kind) Committed() bool { return traits[k].committed }

// Header identifies an item in a log. Every broker must have the same one. Its JSON is in the Raft log.
type Header struct {
	Base     int64
	Count    int32 // how many offsets it takes
	CRC      uint32
	Sequence int32   // the applier's, or the transaction's
	Epoch    int16   // producer epoch: the applier's, or the transaction's
	Outcome  Outcome `json:",omitempty"` // of a marker
	Producer int64   `json:",omitempty"` // a transaction's producer id on the brokers, or the copy producer's; 0: the applier's
}

// Item returns the committed item of which only the header is known.
func (h Header) Item() Item {
	it := Item{Header: h}
	if h.Outcome != Undecided {
		it.Kind = Marker
	} else if h.Producer >= brokerProducerBase {
		it.Kind = Transactional
	}
	return it
}

// End returns the first offset after the item.
func (h Header) End() int64 { return h.Base + int64(h.Count) }

// EpochSequence returns the applier's epoch and sequence on the item. On any other item it is unknown.
func (h Header) EpochSequence() EpochSequence {
	if h.Producer != 0 {
		return EpochSequence{}
	}
	return EpochSequence{h.Epoch, h.Sequence, true}
}

// Item is what a broker stores as one batch: records, or a transaction marker.
type Item struct {
	Kind Kind
	Header
	Length int // in bytes, on a broker
	// Batch has the records. Its own header may be the client's: see Wire. Raft may share it, so it
	// is never modified. It is nil where only the header is known.
	Batch kafkawire.Batch
}

// Of parses a broker's batch as an item, without validation: see Read.
func Of(b kafkawire.Batch) Item {
	it := Item{Length: len(b), Batch: b,
		Base: b.BaseOffset(), Count: b.LastOffsetDelta() + 1, CRC: b.CRC(), Sequence: b.BaseSequence(), Epoch: b.ProducerEpoch()}
	if OfTransaction(b) {
		return ofTransaction(it)
	}
	if b.IsFiller() && !b.IsGapFiller() {
		it.Kind = Filler
	}
	if isCopyProducer(b.ProducerID()) {
		it.Producer = b.ProducerID()
	}
	return it
}

// Read is Of for an untrusted batch. It validates the checksum, the producer and the header.
func Read(topic uint64, b kafkawire.Batch) (Item, error) {
	why := Foreign(topic, b)
	switch {
	case !b.ChecksumOK():
		why = "does not have the checksum that it names"
	case why != "":
	case OfTransaction(b) != (b.ProducerID() >= brokerProducerBase):
		why = "belongs to a transaction, or has the producer of one, but not both"
	case b.IsControl() && (b.LastOffsetDelta() != 0 || b.Count() != 0 && Of(b).Outcome == Undecided):
		why = "is a control batch, but no marker"
	case b.BaseOffset() < 0 || b.LastOffsetDelta() < 0 || b.LastOffsetDelta() == math.MaxInt32 || b.BaseOffset() > math.MaxInt64-1-int64(b.LastOffsetDelta()),
		b.Count() < 0 || int64(b.Count()) > int64(b.LastOffsetDelta())+1, b.BaseSequence() < 0 && !b.IsControl() || b.ProducerEpoch() < 0:
		why = "has a header that contradicts itself"
	default:
		return Of(b), nil
	}
	return Item{}, fmt.Errorf("the batch at offset %d %s", b.BaseOffset(), why)
}

// OfTransaction reports whether a batch belongs to a transaction.
func OfTransaction(b kafkawire.Batch) bool { return b.IsTransactional() || b.IsControl() }

// LastOffset returns the offset of a batch's last record.
func LastOffset(b kafkawire.Batch) int64 { return b.BaseOffset() + int64(b.LastOffsetDelta()) }

// deleteHorizon is an attribute that only brokers set, in batches that they compacted.
const deleteHorizon = 0x40

// IsComplete reports whether a batch has all of its records.
func IsComplete(b kafkawire.Batch) bool {
	return b.Count() == b.LastOffsetDelta()+1 && b.Attributes()&deleteHorizon == 0
}

// MaxRecordBytes limits the decompressed records of a stored batch. Admitted batches are smaller
// (kafkawire.DefaultMaxDecompressedBytes, by default).
const MaxRecordBytes = 1 << 30

// At returns the position at an offset from the item's base to its end. It has no hash. A transaction's item does not
// carry the applier's sequence.
func (it Item) At(offset int64) Position {
	p := Position{Offset: offset, Next: it.EpochSequence(), Flat: it.ByCopyProducer()}
	if traits[it.Kind].sequenced && !p.Flat {
		p.Next = p.Next.after(offset - it.Base)
	}
	return p
}

// After returns the position behind the item. It has no hash.
func (it Item) After() Position { return it.At(it.End()) }

// Wire returns the item as every broker is sent it: a header with the applier's or the transaction's
// identity, and the shared records. A marker is not sent as a batch: see Writer.MarkerEpochs.
func (it Item) Wire(topic uint64) (head [kafkawire.BatchHeaderLen]byte, body []byte) {
	if it.Kind == Marker {
		return [kafkawire.BatchHeaderLen]byte(it.Batch), it.Batch[kafkawire.BatchHeaderLen:]
	}
	return kafkawire.HeaderWithProducer(it.Batch, cmp.Or(it.Producer, ProducerID(topic)), it.Epoch, it.Sequence, it.CRC), it.Batch[kafkawire.BatchHeaderLen:]
}

// Differs describes how an item on a broker differs from this one, "" if it does not. Compaction
// removes records (LogCleaner), and a copy of a compacted log has batches of its own. So in a
// compacted log only the end and its sequence must match.
func (it Item) Differs(got Item, compacted bool) string {
	mine := it.After()
	theirs := got.After()
	switch {
	case got.mayReplace(it, compacted):
		return ""
	case it.Producer != 0 || got.Producer != 0:
		return it.differsInTransaction(got, compacted)
	case compacted && theirs.Offset == mine.Offset && (theirs.Next == mine.Next || got.Epoch != it.Epoch):
		return ""
	}
	return it.differsInHeader(got)
}

func (it Item) differsInHeader(got Item) string {
	switch {
	case got.Base != it.Base || got.Count != it.Count:
		return fmt.Sprintf("holds offsets %d+%d, committed are %d+%d", got.Base, got.Count, it.Base, it.Count)
	case got.Sequence != it.Sequence:
		return fmt.Sprintf("has sequence %d, committed is %d", got.Sequence, it.Sequence)
	case got.CRC != it.CRC: // not shown: a CRC lets a reader of the log test guesses at the records
		return "has another CRC than the committed one"
	}
	return ""
}
