package apply

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// committedBatch is one item on its way to the broker.
type committedBatch struct {
	partlog.Item
	index      uint64 // of the Raft entry
	maxMs      int64  // the batch's max timestamp
	hashBefore uint64 // hash of the partition's log before the batch
	stable     stableAfter
	seqBefore  int32 // the applier's next sequence before the batch; a transaction's header has another
	pinned     int32 // the other bytes of the entry, if Batch is a part of it
	copied     bool  // read from a peer's broker or made here, so the Raft log does not have it
}

// fenceHorizon is the highest age of a batch after which the broker surely remembers its
// producer while a few appends run. Kafka forgets a producer by the timestamps of its batches
// (ProducerStateManager.isProducerExpired), by default after a day.
const fenceHorizon = 12 * time.Hour

func newCommittedBatch(it *fsm.Item) committedBatch {
	return committedBatch{Item: it.Item, index: it.Command.Index, maxMs: it.Batch.MaxTimestamp(), hashBefore: it.HashBefore,
		stable: knownStable(it.StableAfter), seqBefore: it.NextBefore.Sequence}
}

// copiedBatch returns an item that is not from the Raft log.
func copiedBatch(index uint64, it partlog.Item) committedBatch {
	return committedBatch{Item: it, index: index, maxMs: it.Batch.MaxTimestamp(), copied: true}
}

// part returns an item that takes the place of some of this one's offsets.
func (it *committedBatch) part(made partlog.Item) committedBatch {
	part := copiedBatch(it.index, made)
	part.stable = it.stable.upTo(made.End())
	return part
}

// knownBatch returns a batch of which only the header is known.
func knownBatch(h partlog.Header) committedBatch {
	return committedBatch{Item: h.Item()}
}

// holdIn notes that the batch keeps its whole entry in memory. If it may not share the entry and is
// a small part of it, it is copied.
func (it *committedBatch) holdIn(entryBytes int, share bool) {
	if !share && 2*len(it.Batch) < entryBytes {
		it.Batch = bytes.Clone(it.Batch)
		return
	}
	it.pinned = int32(max(entryBytes-len(it.Batch), 0)) // a batch that was written again may be larger
}

// withoutBytes returns the batch without its bytes, which is enough for compare.
func (it *committedBatch) withoutBytes() *committedBatch {
	t := *it
	t.Batch = nil
	return &t
}

// isFenced reports whether the broker will refuse a batch that does not follow this one, for as
// long as the next append takes. It forgets no producer with an open transaction.
func (it *committedBatch) isFenced(now time.Time) bool {
	return it.Kind == partlog.Transactional || now.UnixMilli()-it.maxMs < fenceHorizon.Milliseconds()
}

// fences reports whether the broker takes next only behind this batch. It checks the sequences of
// each producer and epoch apart, and takes any first batch. A marker has no sequence.
func (it *committedBatch) fences(next *committedBatch, now time.Time) bool {
	return it.Kind != partlog.Marker && next.Kind != partlog.Marker &&
		it.Producer == next.Producer && it.Epoch == next.Epoch && it.isFenced(now)
}

// step is broker.Append.Step: a turn has its batches, and then its markers.
func (it *committedBatch) step() int {
	if it.Kind == partlog.Marker {
		return 2*int(it.Writer().Turn) + 1
	}
	return 2 * int(it.Writer().Turn)
}

func (it *committedBatch) size() int64 { return int64(len(it.Batch)) }
func (it *committedBatch) load() load  { return load{it.size(), 1, int64(it.pinned)} }

// stampedCopy returns the stamped batch in one new slice.
func (it *committedBatch) stampedCopy(topic uint64) []byte {
	head, body := it.Wire(topic)
	return slices.Concat(head[:], body)
}

// compare describes how a batch on the broker differs from this one, empty if it does not.
func (it *committedBatch) compare(topic uint64, got kafkawire.Batch, compacted bool) string {
	return cmp.Or(partlog.Foreign(topic, got), it.Differs(partlog.Of(got), compacted))
}

// adoptedLog is the part of an adopted partition's log that is older than the adoption. It never
// changes.
type adoptedLog struct {
	end      int64          // batches below it have other producers' identities; 0: the topic was not adopted
	unhashed int64          // end, if it was adopted with transactions; otherwise 0
	state    *fsm.Partition // the partition when it was adopted, for a checkpoint that lacks it; nil: empty
}

// asCommitted converts batches of a topic's log on the local broker to the form in which they are
// compared.
func (a *adoptedLog) asCommitted(topic uint64, raw []byte) []byte {
	if a.end == 0 {
		return raw
	}
	return partlog.AsCommitted(topic, a.end, raw)
}
