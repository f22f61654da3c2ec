package partlog

import (
	"sync"

	"lockstep/kafkawire"
)

// A committed gap consists of fillers that are items of the kind Records. They are written, hashed, compared and copied like a
// client's batches, so a gap weakens no check of the log. Only whoever reads the records must skip them, as any filler.

// GapStep is the number of offsets in each filler of a committed gap.
const GapStep = kafkawire.MaxFillerCount

// GapFiller returns the batch that all items of committed gaps share. It must not be modified.
var GapFiller = sync.OnceValue(func() kafkawire.Batch {
	return kafkawire.AppendGapFiller(nil, GapStep, producerBase, 0, 0)
})

// PlaceGap returns the item that skips the next GapStep offsets.
func (p Position) PlaceGap(topic uint64) Item { return p.Place(topic, GapFiller()) }

// IsGap reports whether the state machine has made the item with PlaceGap. It does not read the batch.
func (it Item) IsGap() bool {
	return it.Count == GapStep && len(it.Batch) > 0 && &it.Batch[0] == &GapFiller()[0]
}

// newGapFiller returns the rest of a gap's filler, for a log that starts inside it.
func (p Position) newGapFiller(topic uint64, count int32) (Item, error) {
	producer, s := p.producerFields(topic)
	return p.made(kafkawire.AppendGapFiller(nil, count, producer, s.Epoch, s.Sequence))
}
