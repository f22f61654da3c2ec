package apply

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/stamp"
	"lockstep/kafkawire"
)

// committedBatch is one committed batch on its way to the broker.
type committedBatch struct {
	index      uint64 // of the Raft entry
	base       int64
	count      int32
	seq        int32
	epoch      int16           // the applier's producer epoch
	crc        uint32          // with the applier's identity
	maxMs      int64           // the batch's max timestamp
	hashBefore uint64          // hash of the partition's log before the batch
	batch      kafkawire.Batch // as committed; Raft may share it, so it is never modified
	raw        kafkawire.Batch // instead of batch: read from a peer's broker, already stamped
}

// fenceHorizon is the highest age of a batch after which the broker surely remembers its
// producer while a few appends run. Kafka forgets a producer by the timestamps of its batches
// (ProducerStateManager.isProducerExpired), by default after a day.
const fenceHorizon = 12 * time.Hour

func newCommittedBatch(index uint64, r *fsm.Result) committedBatch {
	return committedBatch{index: index, base: r.BaseOffset, count: r.Count, seq: r.Sequence, epoch: r.Epoch, crc: r.CRC,
		maxMs: r.Batch.MaxTimestamp(), hashBefore: r.HashBefore, batch: r.Batch}
}

// storedBatch returns a batch that already has the applier's identity.
func storedBatch(index uint64, base int64, b kafkawire.Batch) committedBatch {
	return committedBatch{index: index, base: base, count: b.Count(), seq: b.BaseSequence(), epoch: b.ProducerEpoch(), crc: b.CRC(),
		maxMs: b.MaxTimestamp(), raw: b}
}

// detach copies a batch that is a small part of its entry. Otherwise the slowest partition
// would keep the whole entry in memory.
func (it *committedBatch) detach(entryBytes int) {
	if 2*len(it.batch) < entryBytes {
		it.batch = bytes.Clone(it.batch)
	}
}

// withoutBytes returns the batch without its bytes, which is enough for compare.
func (it *committedBatch) withoutBytes() *committedBatch {
	t := *it
	t.batch, t.raw = nil, nil
	return &t
}

// isFenced reports whether the broker will refuse a batch that does not follow this one, for as
// long as the next append takes.
func (it *committedBatch) isFenced(now time.Time) bool {
	return now.UnixMilli()-it.maxMs < fenceHorizon.Milliseconds()
}

func (it *committedBatch) end() int64  { return it.base + int64(it.count) }
func (it *committedBatch) size() int64 { return int64(len(it.batch) + len(it.raw)) }
func (it *committedBatch) load() load  { return load{it.size(), 1} }

// stamped returns the batch with the applier's identity, as every node's broker gets it: the
// new header, and the shared body. In a batch that was read from a peer's broker, it resets
// what brokers write: the base offset and the leader epoch.
func (it *committedBatch) stamped(topic uint64) (head [kafkawire.BatchHeaderLen]byte, body []byte) {
	if it.raw != nil {
		copy(head[:], it.raw)
		clear(head[:8])
		copy(head[12:16], "\xff\xff\xff\xff")
		return head, it.raw[kafkawire.BatchHeaderLen:]
	}
	head = kafkawire.StampHead(it.batch, fsm.ApplierProducerID(topic), it.epoch, it.seq, it.crc)
	return head, it.batch[kafkawire.BatchHeaderLen:]
}

// stampedCopy returns the stamped batch in one new slice.
func (it *committedBatch) stampedCopy(topic uint64) []byte {
	head, body := it.stamped(topic)
	return slices.Concat(head[:], body)
}

// compare describes how a batch on the broker differs from this one, empty if it does not.
// Compaction removes records (LogCleaner), and a copy of a compacted log has batches of its
// own. So in a compacted log only the end and its sequence must match.
func (it *committedBatch) compare(topic uint64, got kafkawire.Batch, compacted bool) string {
	switch {
	case stamp.Foreign(topic, got) != "":
		return stamp.Foreign(topic, got)
	case compacted && it.endsWith(got):
		return ""
	case got.BaseOffset() != it.base || got.LastOffsetDelta() != it.count-1:
		return fmt.Sprintf("holds offsets %d+%d, committed are %d+%d", got.BaseOffset(), int64(got.LastOffsetDelta())+1, it.base, it.count)
	case got.BaseSequence() != it.seq:
		return fmt.Sprintf("has sequence %d, committed is %d", got.BaseSequence(), it.seq)
	case got.CRC() != it.crc:
		return fmt.Sprintf("has CRC %08x, committed is %08x", got.CRC(), it.crc)
	}
	return ""
}

// endsWith reports whether a batch on the broker has the same end and the same sequence there.
func (it *committedBatch) endsWith(got kafkawire.Batch) bool {
	mine := it.stamp().After(int64(it.count))
	theirs := stamp.Of(got).After(int64(got.LastOffsetDelta()) + 1)
	return stamp.LastOffset(got)+1 == it.end() && (theirs == mine || theirs.Epoch != mine.Epoch)
}

// adoptedLog is the part of an adopted partition's log that is older than the adoption. It never
// changes.
type adoptedLog struct {
	end   int64          // batches below it have other producers' identities; 0: the topic was not adopted
	state *fsm.Partition // the partition when it was adopted, for a checkpoint that lacks it; nil: empty
}

// asCommitted converts batches of a topic's log on the local broker to the form in which they are
// compared.
func (a *adoptedLog) asCommitted(topic uint64, raw []byte) []byte {
	if a.end == 0 {
		return raw
	}
	return fsm.AsCommitted(topic, a.end, raw)
}
