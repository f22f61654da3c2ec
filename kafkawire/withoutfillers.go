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

// LogEnd is where a log ends for one client.
type LogEnd struct {
	Offset int64 // the client may read up to it
	// NoEmptyBatch says that the client cannot read an empty batch even there. Its position then stays below the end.
	NoEmptyBatch bool
	// NeedsMarker says that the client's position passes a marker, but not an empty batch.
	NeedsMarker bool
}

// WithoutFillers removes the fillers and the empty batches from records, as in a Fetch response, and an incomplete last batch with
// them. It overwrites records. A batch that reaches the end is not removed, but replaced by AppendLogEnd.
//
// next is the offset after the last batch that was removed, or 0 if none was. If nothing is shown, the log continues there.
func WithoutFillers(records []byte, end LogEnd) (shown []byte, next int64) {
	if !HasHidden(records) {
		return records, 0
	}

	shown = records[:0:len(records)]
	for b := range WholeBatches(records) {
		switch {
		case !b.isHidden():
			shown = append(shown, b...)
		case b.Offsets().End >= end.Offset && end.NeedsMarker && b.IsGapFiller():
			return appendMarkerAtEnd(shown, b), next
		case b.Offsets().End >= end.Offset && (b.standsForMarker() || !end.NoEmptyBatch):
			return append(shown, AppendLogEnd(nil, b)...), next
		default:
			next = b.Offsets().End
		}
	}
	return shown, next
}

// standsForMarker reports whether the batch is a filler in the copy of a log with transactions. If a log ends there, its original
// has ended in a marker.
func (b Batch) standsForMarker() bool {
	return b.IsOrWasFiller() && b.unmaskedProducer() >= flatMinProducer && !b.IsTransactional()
}

// AppendLogEnd appends what stands for a filler or an empty batch that is the last of its log, as Kafka would have it.
//
// In the copy of a log with transactions that is a marker at the last offset: librdkafka's position passes a marker, but not an
// empty batch. In any other log it is the empty batch that Kafka's cleaner leaves there, because some clients hand a marker to the
// application. It stays in its transaction: Kafka cannot load a log in which a producer writes outside its open transaction.
func AppendLogEnd(dst []byte, b Batch) []byte {
	start := len(dst)
	switch {
	case b.standsForMarker():
		dst = appendMarkerAtEnd(dst, b)
	case b.Count() == 0:
		dst = append(dst, b...)
	default:
		dst = AppendEmptied(dst, b)
		if b.IsTransactional() {
			MarkTransactional(dst[start:])
		}
	}
	return dst
}

// appendMarkerAtEnd appends a marker at the last offset of b. The marker may overwrite b.
func appendMarkerAtEnd(dst []byte, b Batch) []byte {
	marker := AppendMarker(nil, b.unmaskedProducer(), b.ProducerEpoch(), true)
	binary.BigEndian.PutUint64(marker[offBaseOffset:], uint64(b.Offsets().End-1))
	copy(marker[offLeaderEpoch:], b[offLeaderEpoch:offMagic])
	return append(dst, marker...)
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
