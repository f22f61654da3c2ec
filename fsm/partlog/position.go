package partlog

import (
	"fmt"
	"math"

	"lockstep/kafkawire"
)

// Position is an offset between two items, with the producer sequence and running hash that the next one continues.
type Position struct {
	Offset int64
	Next   EpochSequence
	Hash   uint64 // of the log below Offset; valid only if the reader started from a known hash
	Flat   bool   // the log below is a flat copy (see copyproducer.go), so new batches use the copy producer's id
}

// HashPoint is a Position that the state machine remembers, so that a reader can check a broker's
// log from there on. Its JSON is in the Raft log.
type HashPoint struct {
	Offset   int64
	Hash     uint64
	Sequence int32 // the applier's sequence of the next item
}

// Point returns the position as a hash point.
func (p Position) Point() HashPoint { return HashPoint{p.Offset, p.Hash, p.Next.Sequence} }

// Advance returns the position behind an item. The hash takes in the item's base offset, its length
// and its CRC, which covers the applier's identity. It is part of the stored state.
func (p Position) Advance(it Item) Position {
	next := it.After()
	h := p.Hash
	for _, v := range [3]uint64{uint64(it.Base), uint64(it.Length), uint64(it.CRC)} {
		h ^= v
		h ^= h >> 33
		h *= 0xff51afd7ed558ccd
		h ^= h >> 29
		h *= 0xc4ceb9fe1a85ec53
		h ^= h >> 32
		h += 0x9e3779b97f4a7c15
	}
	next.Hash = h
	if !traits[it.Kind].sequenced {
		next.Next = p.Next
	}
	return next
}

// Admits returns an error unless an item with this epoch and sequence may come next: it continues the sequence, or
// begins a later epoch, or has none.
func (p Position) Admits(s EpochSequence) error {
	switch was := p.Next; {
	case !was.Known, !s.Known, s == was, s.Epoch > was.Epoch && s == EpochStart(s.Epoch):
		return nil
	case s.Epoch == was.Epoch:
		return fmt.Errorf("has sequence %d, the one before it ends at %d", s.Sequence, was.Sequence)
	default:
		return fmt.Errorf("has epoch %d and sequence %d, behind epoch %d", s.Epoch, s.Sequence, was.Epoch)
	}
}

// Precedes reports whether an applier wrote an item with this epoch and sequence at the position or later. A repeated
// or foreign batch moves the offsets, but not the sequence.
func (p Position) Precedes(s EpochSequence) bool {
	if s.Epoch != p.Next.Epoch {
		return s.Epoch > p.Next.Epoch
	}
	return s.after(-int64(p.Next.Sequence)).Sequence <= math.MaxInt32/2
}

// Rewind returns the position at an earlier offset, without a hash, and where its epoch starts. If
// the offset lies before epochStart, the epoch starts again there. Otherwise the sequence is right only
// if no transaction's item lies between.
func (p Position) Rewind(offset, epochStart int64) (_ Position, newEpochStart int64) {
	if offset <= epochStart {
		return Position{Offset: offset, Next: EpochStart(p.Next.Epoch)}, offset
	}
	return Position{Offset: offset, Next: p.Next.after(offset - p.Offset)}, epochStart
}

// Run is a range of offsets with one producer epoch.
type Run struct {
	From Position
	To   int64
}

// Rest returns the part of the run from an offset on. It has no hash.
func (r Run) Rest(offset int64) Run {
	from := Position{Offset: offset, Flat: r.From.Flat}
	if !from.Flat {
		from.Next = r.From.Next.after(offset - r.From.Offset)
	}
	return Run{from, r.To}
}

// Gap splits the offsets up to a later position into runs, one per producer epoch. Fillers must carry the epochs and sequences
// of the missing batches, because a broker accepts no others.
func (p Position) Gap(to Position) ([]Run, error) {
	here := p.Next
	next := to.Next
	n := to.Offset - p.Offset
	switch {
	case n <= 0:
		return nil, nil
	case p.Flat:
	case !here.Known:
		p.Next = next.after(-n)
	case here.Epoch == next.Epoch:
		if here.after(n) != next {
			return nil, fmt.Errorf("at offset %d it has sequence %d, %d offsets behind sequence %d", to.Offset, next.Sequence, n, here.Sequence)
		}
	case here.Epoch > next.Epoch || int64(next.Sequence) > n:
		return nil, fmt.Errorf("at offset %d it has epoch %d sequence %d, %d offsets behind epoch %d sequence %d",
			to.Offset, next.Epoch, next.Sequence, n, here.Epoch, here.Sequence)
	default: // the next epoch began in the gap
		began := Position{Offset: to.Offset - int64(next.Sequence), Next: EpochStart(next.Epoch)}
		return []Run{{p, began.Offset}, {began, to.Offset}}, nil
	}
	return []Run{{p, to.Offset}}, nil
}

// Place returns the item that a client's batch becomes here.
func (p Position) Place(topic uint64, b kafkawire.Batch) Item {
	crc := kafkawire.CRCWithProducer(b, ProducerID(topic), p.Next.Epoch, p.Next.Sequence)
	return Item{Kind: Records, Length: len(b), Batch: b,
		Base: p.Offset, Count: b.Count(), CRC: crc, Sequence: p.Next.Sequence, Epoch: p.Next.Epoch}
}

// NewRecords returns an item of these records that begins here.
func (p Position) NewRecords(topic uint64, codec int8, records []kafkawire.Record) (Item, error) {
	producer, s := p.producerFields(topic)
	raw, err := kafkawire.AppendBatch(nil, codec, records, producer, s.Epoch, s.Sequence)
	if err != nil {
		return Item{}, err
	}
	return p.made(raw)
}

// NewFiller returns a filler that begins here. It takes at most kafkawire.MaxFillerCount offsets.
func (p Position) NewFiller(topic uint64, count int32) (Item, error) {
	producer, s := p.producerFields(topic)
	return p.made(kafkawire.AppendFiller(nil, count, producer, s.Epoch, s.Sequence))
}

func (p Position) made(raw []byte) (Item, error) {
	b, _, err := kafkawire.ParseBatch(raw)
	if err != nil {
		return Item{}, fmt.Errorf("make a batch for offset %d: %w", p.Offset, err)
	}
	it := Of(b)
	it.Base = p.Offset
	return it, nil
}
