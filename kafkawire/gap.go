package kafkawire

import "bytes"

// A recovery from a lost quorum skips the offsets that the lost records may have had. It fills this gap with fillers that are part
// of the committed log: every broker has the same ones, and the log's hash covers them. Clients see neither kind of filler, but
// whoever compares or copies logs must tell them from the fillers that one replica has by itself.
//
// The records of both kinds are alike. A gap's filler has the base timestamp 0, and any other has the timestamp of its records. If
// a broker's cleaner rewrites a gap's filler, it becomes an ordinary one, as is usual in a compacted log.
const gapBaseTimestampMs = 0

// AppendGapFiller is AppendFiller for a committed gap. Its bytes are part of the stored state, and must never change.
func AppendGapFiller(dst []byte, count int32, producerID int64, epoch int16, baseSequence int32) []byte {
	return fillerShape{count: int(count), baseTimestampMs: gapBaseTimestampMs}.appendBatch(dst, producerID, epoch, baseSequence)
}

// IsGapFiller reports whether a batch from a broker is a filler of a committed gap.
func (b Batch) IsGapFiller() bool { return b.BaseTimestamp() == gapBaseTimestampMs && b.IsFiller() }

// isFullGapFiller recognizes the records that gaps consist of, without decompressing them.
func (b Batch) isFullGapFiller() bool {
	if b.Count() != MaxFillerCount || b.BaseTimestamp() != gapBaseTimestampMs || b.Codec() != codecZstd {
		return false
	}
	return bytes.Equal(b[BatchHeaderLen:], fillerShape{count: MaxFillerCount, baseTimestampMs: gapBaseTimestampMs}.frame())
}
