package kafkawire

import (
	"encoding/binary"
	"math"
)

// ShowAppendTime replaces attrLeaderTime, Lockstep's mark, by the timestamp type LogAppendTime. It changes batches in
// records, as in a Fetch response, in place. It reads only headers, and ignores what cannot be parsed, such as an
// incomplete last batch.
func ShowAppendTime(records []byte) {
	for size := batchSize(records, len(records)); size > 0; size = batchSize(records, len(records)) {
		showAppendTime(records, size)
		records = records[size:]
	}
}

// showAppendTime needs only the header of a batch of size bytes.
func showAppendTime(header Batch, size int) {
	if attributes := uint16(header.Attributes()); attributes&attrLeaderTime != 0 {
		var shown [2]byte
		binary.BigEndian.PutUint16(shown[:], attributes&^attrLeaderTime|attrLogAppendTime)
		header.patchHeader(size, offAttributes, shown[:])
	}
}

// LostAppendTime reports whether a batch of a topic with LogAppendTime had the leader's mark before
// compaction. Kafka's cleaner drops the mark when it writes a batch again, to remove a record or to
// note when its tombstones expire. What remains is that all records have the same timestamp. So a
// batch from before the topic had LogAppendTime may pass too, but none whose timestamps would change.
func (b Batch) LostAppendTime() bool {
	attributes := b.Attributes()
	rewritten := attributes&attrDeleteHorizon != 0 || b.Count() <= b.LastOffsetDelta() && b.BaseTimestamp() == b.MaxTimestamp()
	if !rewritten || attributes&(attrLeaderTime|attrLogAppendTime|attrControl) != 0 || b.Count() < 1 || b.MaxTimestamp() <= fillerTimestampMs {
		return false
	}
	same := true
	err := visitSent(b, DefaultMaxDecompressedBytes, func(r Record) bool {
		same = r.TimestampMs == b.MaxTimestamp()
		return same
	})
	return err == nil && same
}

// ShowLostAppendTime is ShowAppendTime for the batches of LostAppendTime.
func ShowLostAppendTime(records []byte) {
	for len(records) > 0 {
		b, rest, err := ParseBatch(records)
		if err != nil {
			return
		}
		if b.LostAppendTime() {
			b.patch(offAttributes, binary.BigEndian.AppendUint16(nil, uint16(b.Attributes())|attrLogAppendTime))
		}
		records = rest
	}
}

// MarkAppendTime converts a batch with its broker's timestamp, in place, so that other
// brokers accept it: as if the leader had set the timestamp. The records keep the
// producers' timestamps, which consumers do not see. But a broker that gets the batch
// computes the batch's timestamp as the newest of them. So MarkAppendTime shifts them all
// until the newest equals the broker's timestamp.
//
// The checksum must be correct. MarkAppendTime returns false and changes nothing if the
// records cannot be read or shifted.
func MarkAppendTime(b Batch) bool {
	appendTime, shift := b.MaxTimestamp(), int64(0)
	if b.Count() > 0 {
		oldest, newest := int64(math.MaxInt64), int64(math.MinInt64)
		err := visitSent(b, DefaultMaxDecompressedBytes, func(r Record) bool {
			oldest, newest = min(oldest, r.TimestampMs), max(newest, r.TimestampMs)
			return true
		})
		shift = appendTime - newest
		if err != nil || appendTime < 0 || oldest+shift > appendTime { // timestamps too far apart overflow
			return false
		}
	}
	head := make([]byte, offMaxTimestamp-offAttributes)
	copy(head, b[offAttributes:])
	binary.BigEndian.PutUint16(head, uint16(b.Attributes())&^attrLogAppendTime|attrLeaderTime)
	binary.BigEndian.PutUint64(head[offBaseTimestamp-offAttributes:], uint64(b.BaseTimestamp()+shift))
	b.patch(offAttributes, head)
	return true
}

// TimesMoved reports whether MarkAppendTime left records whose timestamps differ from the
// batch's, which consumers see.
func (b Batch) TimesMoved() bool {
	return uint16(b.Attributes())&attrLeaderTime != 0 && b.BaseTimestamp() != b.MaxTimestamp()
}
