package partlog

import (
	"fmt"
	"math"

	"lockstep/fsm/codec"
	"lockstep/kafkawire"
)

// A transaction reaches the brokers under an identity of its own, the same in all its partitions: a broker producer, and a turn
// (which of that id's transactions it is). Each turn has eight epochs:
//
//	                      producer epoch   coordinator epoch
//	records of turn t     8t
//	marker, attempt i     8t + 7 - i       8t + i
//
// A broker rejects a marker if one of its epochs is below the last. Of two attempts each is lower in one, so the first
// to land fences the other.
const (
	// Turns is how many transactions a broker producer serves.
	Turns = 4096
	// MarkerAttempts is how often one broker may be sent a marker with an unknown outcome.
	MarkerAttempts = epochsOfTurn - 1

	epochsOfTurn       = 8
	brokerProducerBase = int64(1) << 62
)

// Writer is the identity of a transaction on the brokers.
type Writer struct {
	Producer int64 `json:"producer"`
	Turn     int16 `json:"turn"`
}

// NewWriter returns the first turn of the broker producer with that number.
func NewWriter(number uint64) Writer {
	return Writer{Producer: brokerProducerBase + int64(number%uint64(brokerProducerBase))}
}

// NoOlderThan reports whether w's broker producer was allocated no earlier than other's. The ids are offset by a seed, so the
// comparison allows for wraparound.
func (w Writer) NoOlderThan(other Writer) bool {
	return (w.Producer-other.Producer)&(brokerProducerBase-1) < brokerProducerBase/2
}

// Valid reports whether the catalog can have given it out.
func (w Writer) Valid() bool {
	return w.Producer >= brokerProducerBase && w.Turn >= 0 && w.Turn < Turns
}

// MarkerEpochs returns the epochs of an attempt, from 0 to MarkerAttempts - 1.
func (w Writer) MarkerEpochs(attempt int) (producer int16, coordinator int32) {
	return w.epoch() + int16(epochsOfTurn-1-attempt), int32(w.epoch()) + int32(attempt)
}

func (w Writer) epoch() int16 { return w.Turn * epochsOfTurn }

// Writer returns the transaction that an item belongs to; the zero value if none.
func (h Header) Writer() Writer {
	if h.Producer < brokerProducerBase {
		return Writer{}
	}
	return Writer{h.Producer, h.Epoch / epochsOfTurn}
}

// Outcome is how a transaction ends.
type Outcome byte

// The outcomes. Their numbers are in the Raft log.
const (
	Undecided Outcome = iota
	Commit
	Abort
)

func (o Outcome) String() string { return [...]string{"undecided", "commit", "abort"}[min(o, Abort)] }

// PlaceIn returns the item that a client's batch becomes here. before is the number of records that
// its transaction has in this log, modulo 2^31.
func (p Position) PlaceIn(w Writer, before int32, b kafkawire.Batch) Item {
	crc := kafkawire.CRCWithProducer(b, w.Producer, w.epoch(), before)
	return Item{Kind: Transactional, Length: len(b), Batch: b,
		Base: p.Offset, Count: b.Count(), CRC: crc, Sequence: before, Epoch: w.epoch(), Producer: w.Producer}
}

// NewMarker returns the marker that ends a transaction here, in canonical form. A broker's own bytes also depend on its clock,
// the attempt and its log cleaner. The item leaves all that out.
func (p Position) NewMarker(w Writer, o Outcome) Item {
	b := kafkawire.Batch(kafkawire.AppendMarker(nil, w.Producer, w.epoch(), o == Commit))
	return Item{Kind: Marker, Length: len(b), Batch: b,
		Base: p.Offset, Count: 1, CRC: b.CRC(), Epoch: w.epoch(), Producer: w.Producer, Outcome: o}
}

// ofTransaction is Of for a transaction's batch. The item of a marker keeps the broker's bytes in
// Batch. If the cleaner has emptied it, it is Undecided.
func ofTransaction(it Item) Item {
	b := it.Batch
	it.Kind = Transactional
	it.Producer = b.ProducerID()
	if !b.IsControl() {
		return it
	}
	outcome := Undecided
	if commit, ok := b.Marker(); commit && ok {
		outcome = Commit
	} else if ok {
		outcome = Abort
	}
	marker := Position{Offset: it.Base}.NewMarker(it.Writer(), outcome)
	marker.Batch = b
	marker.Count = it.Count
	return marker
}

// differsInTransaction is Differs where one of the two items belongs to a transaction.
func (it Item) differsInTransaction(got Item, compacted bool) string {
	switch {
	case got.Kind != it.Kind || got.Writer() != it.Writer() || got.ByCopyProducer() != it.ByCopyProducer():
		return fmt.Sprintf("is %s, committed is %s", got.describe(), it.describe())
	case compacted && got.End() == it.End() && (got.Outcome == it.Outcome || got.Outcome == Undecided):
		return ""
	case got.Outcome != it.Outcome:
		return fmt.Sprintf("says %s, committed is %s", got.Outcome, it.Outcome)
	}
	return it.differsInHeader(got)
}

func (it Item) describe() string {
	if it.Producer == 0 {
		return it.Kind.String()
	}
	if it.ByCopyProducer() {
		return it.Kind.String() + " of a flat copy"
	}
	return fmt.Sprintf("%s of producer %d, turn %d", it.Kind, it.Producer, it.Writer().Turn)
}

// Transaction names one transaction in every group.
type Transaction struct {
	// Number is given by the catalog, from 1 on. A later transaction has a higher one.
	Number uint64 `json:"number"`
	Writer
}

// Valid reports whether the catalog can have given it out.
func (t Transaction) Valid() bool {
	return t.Number > 0 && t.Number <= math.MaxInt64 && t.Writer.Valid()
}

// AppendTo encodes the transaction.
func (t Transaction) AppendTo(b []byte) []byte {
	return codec.AppendNumbers(b, int64(t.Number), t.Producer, int64(t.Turn))
}

// ReadTransaction reads what AppendTo wrote.
func ReadTransaction(r *codec.Reader) Transaction {
	t := Transaction{uint64(r.Int63("transaction")), Writer{Producer: r.Int63("broker producer"), Turn: r.Int15("turn")}}
	if !t.Valid() {
		r.Fail("no catalog gives out transaction %+v", t)
	}
	return t
}

// ReadOutcome reads an outcome that was encoded as a number.
func ReadOutcome(r *codec.Reader) Outcome {
	return Outcome(r.Number("outcome", uint64(Abort)))
}
