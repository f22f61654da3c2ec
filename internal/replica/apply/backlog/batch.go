package backlog

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// Item is a record batch or a transaction marker on its way to the broker.
type Item struct {
	partlog.Item
	Index      uint64 // of the Raft entry
	MaxMs      int64  // the batch's max timestamp
	HashBefore uint64 // hash of the partition's log before the batch
	Stable     StableAfter
	SeqBefore  int32 // the applier's next sequence number before the batch; a transactional batch has its own
	Pinned     int32 // other bytes of the Raft entry that Batch, as a slice of it, keeps in memory
	Copied     bool  // fetched from a peer's broker or generated locally, so not in the Raft log
}

// FenceHorizon is the highest age of a batch at which the broker is sure to remember its producer for a few more
// appends. Kafka expires a producer by the timestamps of its batches (ProducerStateManager.isProducerExpired), by
// default after a day.
const FenceHorizon = 12 * time.Hour

// Committed returns an item of the Raft log.
func Committed(it *fsm.Item) Item {
	return Item{Item: it.Item, Index: it.Command.Index, MaxMs: it.Batch.MaxTimestamp(), HashBefore: it.HashBefore,
		Stable: KnownStable(it.StableAfter), SeqBefore: it.NextBefore.Sequence}
}

// Copied returns an item that is not from the Raft log.
func Copied(index uint64, it partlog.Item) Item {
	return Item{Item: it, Index: index, MaxMs: it.Batch.MaxTimestamp(), Copied: true}
}

// Part returns an item for made, a batch that replaces some of this item's offsets.
func (it *Item) Part(made partlog.Item) Item {
	part := Copied(it.Index, made)
	part.Stable = it.Stable.upTo(made.End())
	return part
}

// Known returns a batch of which only the header is known.
func Known(h partlog.Header) Item {
	return Item{Item: h.Item()}
}

// HoldIn accounts for the Raft entry that the batch keeps in memory. If share is false and the batch is less than half of the
// entry, it is cloned instead.
func (it *Item) HoldIn(entryBytes int, share bool) {
	if it.IsGap() {
		return // its batch is no part of the entry
	}
	if !share && 2*len(it.Batch) < entryBytes {
		it.Batch = bytes.Clone(it.Batch)
		return
	}
	it.Pinned = int32(max(entryBytes-len(it.Batch), 0)) // a rewritten batch may be larger than its entry
}

// WithoutBytes returns the batch without its bytes, which is enough for Compare.
func (it *Item) WithoutBytes() *Item {
	t := *it
	t.Batch = nil
	return &t
}

// IsCertain reports whether the item may be acknowledged before a broker has it.
func (it *Item) IsCertain() bool { return it.Kind == partlog.Records && it.Batch.IsCertain() }

// IsFenced reports whether the broker will still know this batch's producer at the next append, and will therefore reject a batch
// that is out of sequence. A producer with an open transaction never expires. Any other producer does not expire soon if the batch
// is newer than since.
func (it *Item) IsFenced(since time.Time) bool {
	return it.Kind == partlog.Transactional || it.MaxMs > since.UnixMilli()
}

// Fences reports whether the broker's sequence check accepts next only after this batch. Sequence numbers count per producer id
// and epoch, and a producer's first batch may have any sequence number. A marker has no sequence number.
func (it *Item) Fences(next *Item, since time.Time) bool {
	if it.Kind == partlog.Marker || next.Kind == partlog.Marker {
		return false
	}
	return it.Producer == next.Producer && it.Epoch == next.Epoch && it.IsFenced(since)
}

// Step is broker.Append.Step. It sorts by transaction, and a transaction's batches before its markers.
func (it *Item) Step() int {
	if it.Kind == partlog.Marker {
		return 2*int(it.Writer().Turn) + 1
	}
	return 2 * int(it.Writer().Turn)
}

// Size returns the bytes that the item keeps in memory. The fillers of gaps share their records.
func (it *Item) Size() int64 {
	if it.IsGap() {
		return kafkawire.BatchHeaderLen
	}
	return int64(len(it.Batch))
}

func (it *Item) Load() Load { return Load{it.Size(), 1, int64(it.Pinned)} }

// WireBytes returns the batch as the broker gets it, with its producer fields set, in one new slice.
func (it *Item) WireBytes(topic uint64) []byte {
	head, body := it.Wire(topic)
	return slices.Concat(head[:], body)
}

// Compare describes how a batch on the broker differs from this one, empty if it does not.
func (it *Item) Compare(topic uint64, got kafkawire.Batch, compacted bool) string {
	return cmp.Or(partlog.Foreign(topic, got), it.Differs(partlog.Of(got), compacted))
}

// StableAfter is the committed last stable offset of the log that ends with an item. The zero value is unknown, as for
// most items that are copied from a peer.
type StableAfter struct {
	Offset int64
	Known  bool
}

func KnownStable(offset int64) StableAfter { return StableAfter{offset, true} }

// upTo returns the last stable offset of a log that ends at end, inside the item.
func (s StableAfter) upTo(end int64) StableAfter { return StableAfter{min(s.Offset, end), s.Known} }

// LastOf returns a partition's last batch. If that is unknown, only the offset and the last stable offset are set.
func LastOf(p *fsm.Partition) Item {
	last := Known(partlog.Header{Base: p.NextOffset})
	if p.LastBatch.Count > 0 {
		last = Known(p.LastBatch)
	}
	last.Stable = KnownStable(p.StableOffset())
	return last
}
