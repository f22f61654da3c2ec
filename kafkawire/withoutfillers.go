package kafkawire

import (
	"encoding/binary"
	"hash/crc32"
	"math"
)

// Every client can read a log with gaps in its offsets, but many cannot read a batch without records. KafkaJS does not get past
// a response that has nothing else, and kafka-go then starts again at offset 1. So clients get a gap in place of a filler, and in
// place of an empty batch. Only at the end of a log must something stay, or a consumer's position would never reach the log end
// offset.

// IsOrWasFiller reports whether the batch is a filler, or the empty batch that a broker's cleaner or an earlier release's
// lockstep leave has made of one.
func (b Batch) IsOrWasFiller() bool {
	return b.IsFiller() || b.Count() == 0 && b.MaxTimestamp() <= fillerTimestampMs && b.byNode()
}

func (b Batch) isHidden() bool { return b.Count() == 0 || b.IsFiller() }

// HasHidden reports whether WithoutFillers would change records, as in a Fetch response.
func HasHidden(records []byte) bool {
	for len(records) > 0 {
		b, rest, err := ParseBatch(records)
		if err != nil {
			// kafka-go delivers the records of an incomplete last batch.
			return len(records) >= BatchHeaderLen && Batch(records).MayBeFiller()
		}
		if b.isHidden() {
			return true
		}
		records = rest
	}
	return false
}

// WithoutFillers removes the fillers and the empty batches from records, as in a Fetch response, and an incomplete last batch with
// them. It overwrites records. end is the offset up to which the client may read. A batch that reaches it is not removed, but
// replaced by AppendLogEnd.
//
// next is the offset after the last batch that was removed, or 0 if none was. If nothing is shown, the log continues there.
func WithoutFillers(records []byte, end int64) (shown []byte, next int64) {
	if !HasHidden(records) {
		return records, 0
	}

	shown = records[:0:len(records)]
	for {
		b, rest, err := ParseBatch(records)
		switch {
		case err != nil:
			return shown, next
		case !b.isHidden():
			shown = append(shown, b...)
		case b.Offsets().End >= end:
			return append(shown, AppendLogEnd(nil, b)...), next
		default:
			next = b.Offsets().End
		}
		records = rest
	}
}

// AppendLogEnd appends what stands for a filler or an empty batch that is the last of its log.
//
// A filler becomes a transaction marker at its last offset, which is what the original log most often had there. librdkafka's
// position passes a marker, but not an empty batch. A filler inside a transaction becomes an empty batch, because a marker would
// end that transaction. Any other empty batch is the work of Kafka's cleaner, and stays as it is.
func AppendLogEnd(dst []byte, b Batch) []byte {
	start := len(dst)
	switch {
	case !b.IsOrWasFiller():
		return append(dst, b...)
	case b.IsTransactional():
		dst = AppendEmptied(dst, b)
		MarkTransactional(dst[start:])
		return dst
	}

	dst = AppendMarker(dst, max(b.ProducerID(), ^b.ProducerID()), b.ProducerEpoch(), true)
	binary.BigEndian.PutUint64(dst[start+offBaseOffset:], uint64(b.Offsets().End-1))
	copy(dst[start+offLeaderEpoch:], b[offLeaderEpoch:offMagic])
	return dst
}

// AppendEmptied appends b without its records, and outside any transaction.
func AppendEmptied(dst []byte, b Batch) []byte {
	start := len(dst)
	dst = append(dst, b[:BatchHeaderLen]...)
	e := dst[start:]
	binary.BigEndian.PutUint32(e[offLength:], BatchHeaderLen-batchPrefixLen)
	binary.BigEndian.PutUint16(e[offAttributes:], 0)
	binary.BigEndian.PutUint64(e[offBaseTimestamp:], math.MaxUint64)
	binary.BigEndian.PutUint64(e[offMaxTimestamp:], math.MaxUint64)
	binary.BigEndian.PutUint32(e[offCount:], 0)
	binary.BigEndian.PutUint32(e[offCRC:], crc32.Checksum(e[offAttributes:], castagnoli))
	return dst
}
