package kafkawire

import (
	"encoding/binary"
	"math"
)

// ShowAppendTime replaces attrLeaderTime (Lockstep's bit for "the leader set the timestamps") by the timestamp type
// LogAppendTime, in place, in the records of a Fetch response. It reads only batch headers, and skips what it cannot parse, such
// as an incomplete last batch.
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

// LostAppendTime reports whether compaction seems to have dropped attrLeaderTime from a batch of a LogAppendTime topic. Kafka's
// cleaner drops the bit when it rewrites a batch to remove a record or to set the delete horizon. The only evidence left is that
// all records have the same timestamp. A batch from before the topic used LogAppendTime may match too, but that changes none of
// its timestamps.
func (b Batch) LostAppendTime() bool {
	attributes := b.Attributes()
	rewritten := attributes&attrDeleteHorizon != 0 || b.Count() <= b.LastOffsetDelta() && b.BaseTimestamp() == b.MaxTimestamp()
	if !rewritten || attributes&(attrLeaderTime|attrLogAppendTime|attrControl) != 0 || b.Count() < 1 || b.MaxTimestamp() <= fillerTimestampMs {
		return false
	}
	same := true
	err := visitWithOwnTimestamps(b, DefaultMaxDecompressedBytes, func(r Record) bool {
		same = r.TimestampMs == b.MaxTimestamp()
		return same
	})
	return err == nil && same
}

// ShowLostAppendTime sets the timestamp type LogAppendTime, in place, on the batches for which LostAppendTime is true.
func ShowLostAppendTime(records []byte) {
	for b := range WholeBatches(records) {
		if b.LostAppendTime() {
			b.patch(offAttributes, binary.BigEndian.AppendUint16(nil, uint16(b.Attributes())|attrLogAppendTime))
		}
	}
}

// MarkAppendTime converts a LogAppendTime batch read from a broker to attrLeaderTime, in place, so that other brokers accept it.
// The records still hold the producers' timestamps, which consumers do not see, and the receiving broker recomputes the max
// timestamp from them. So all record timestamps are shifted until the newest equals the append time. The broker's lookup by
// time then finds the right batch, but may find a later record in it; package timesearch corrects that.
//
// The checksum must be correct. MarkAppendTime returns false and changes nothing if the
// records cannot be read or shifted.
func MarkAppendTime(b Batch) bool {
	appendTime := b.MaxTimestamp()
	shift := int64(0)
	if b.Count() > 0 {
		oldest := int64(math.MaxInt64)
		newest := int64(math.MinInt64)
		err := visitWithOwnTimestamps(b, DefaultMaxDecompressedBytes, func(r Record) bool {
			oldest = min(oldest, r.TimestampMs)
			newest = max(newest, r.TimestampMs)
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

// HasAppendTime reports whether consumers see the batch's max timestamp on each of its records.
func (b Batch) HasAppendTime() bool {
	return uint16(b.Attributes())&(attrLeaderTime|attrLogAppendTime) != 0
}
