package partlog

import (
	"math/bits"
	"sync"

	"lockstep/kafkawire"
)

// A committed gap consists of fillers that are items of the kind Records. They are written, hashed, compared and copied like a
// client's batches, so a gap weakens no check of the log. Only whoever reads the records must skip them, as any filler.
//
// The number of offsets in each filler is a power of two. All gaps thus share a few batches, and the state machine encodes none.

// GapStep is the number of offsets in the longest filler of a committed gap.
const GapStep = kafkawire.MaxFillerCount

// gapFillers has the batch with 2^i offsets at index i.
var gapFillers = func() (all []func() kafkawire.Batch) {
	for count := int32(1); count <= GapStep; count *= 2 {
		all = append(all, sync.OnceValue(func() kafkawire.Batch {
			return kafkawire.AppendGapFiller(nil, count, producerBase, 0, 0)
		}))
	}
	return all
}()

// GapFiller returns the batch that all items of committed gaps with that many offsets share, or nil if there are no such items. It
// must not be modified.
func GapFiller(count int32) kafkawire.Batch {
	if count < 1 || count > GapStep || bits.OnesCount32(uint32(count)) > 1 {
		return nil
	}
	return gapFillers[bits.TrailingZeros32(uint32(count))]()
}

// PlaceGap returns the longest item that skips no more than the given number of offsets, which must be positive.
func (p Position) PlaceGap(topic uint64, offsets int64) Item {
	exponent := bits.Len64(uint64(min(offsets, GapStep))) - 1
	return p.Place(topic, gapFillers[exponent]())
}

// IsGap reports whether the state machine has made the item with PlaceGap. It does not read the records.
func (it Item) IsGap() bool {
	if len(it.Batch) == 0 || !it.Batch.MayBeFiller() {
		return false
	}
	shared := GapFiller(it.Count)
	return shared != nil && &it.Batch[0] == &shared[0]
}

// newGapFiller returns the rest of a gap's filler, for a log that starts inside it.
func (p Position) newGapFiller(topic uint64, count int32) (Item, error) {
	producer, s := p.producerFields(topic)
	return p.made(kafkawire.AppendGapFiller(nil, count, producer, s.Epoch, s.Sequence))
}
