package kafkawire

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync"
)

// Nodes make, hash and compare fillers in zstd. Kafka cannot load that codec if its temporary directory allows no programs. Such a
// broker gets the same records in another codec, and whatever reads its log for a node puts them back into zstd. Only that broker
// thus knows the difference, and its replicas have the same hashes as all others.

// FillerFor returns a batch as a broker that refuses some codecs can store it. It changes only fillers, and does not modify body.
func FillerFor(refused Codecs, head [BatchHeaderLen]byte, body []byte) ([BatchHeaderLen]byte, []byte) {
	if !refused.Has(codecZstd) || Batch(head[:]).Codec() != codecZstd {
		return head, body
	}
	shape, whole := shapeOf(head[:])
	if !whole || !bytes.Equal(body, shape.frame()) {
		return head, body
	}

	codec := refused.substitute()
	body = shape.compressed(codec)
	setRecords(head[:], codec, body)
	return head, body
}

// FillersAsMade undoes FillerFor in the whole batches at the start of records. It does not modify records.
func FillersAsMade(records []byte) []byte {
	var made []byte
	copied := 0 // of records
	at := 0     // where b begins in records
	for b := range WholeBatches(records) {
		if shape, substituted := b.substitutedShape(); substituted {
			head := slices.Clone(b[:BatchHeaderLen])
			frame := shape.frame()
			setRecords(head, codecZstd, frame)
			made = append(made, records[copied:at]...)
			made = append(made, head...)
			made = append(made, frame...)
			copied = at + len(b)
		}
		at += len(b)
	}
	if made == nil {
		return records
	}
	return append(made, records[copied:]...)
}

// shapeOf returns the shape that a header has if it belongs to a compressed filler. It returns false for any other header, and after
// a broker's cleaner has rewritten the filler.
func shapeOf(head Batch) (fillerShape, bool) {
	s := fillerShape{count: int(head.Count()), baseTimestampMs: head.BaseTimestamp()}
	switch {
	case !head.MayBeFiller(), head.IsControl():
		return s, false
	case s.count < minCompressedFiller, s.count > MaxFillerCount, head.LastOffsetDelta() != head.Count()-1:
		return s, false
	}
	return s, s.baseTimestampMs == fillerTimestampMs || s.baseTimestampMs == gapBaseTimestampMs
}

// substitutedShape reports whether FillerFor has made the batch. A damaged one does not count, because a new checksum would hide that.
func (b Batch) substitutedShape() (fillerShape, bool) {
	if b.Codec() == codecZstd {
		return fillerShape{}, false
	}
	s, whole := shapeOf(b)
	return s, whole && b.ChecksumOK() && b.IsFiller()
}

// setRecords makes a batch's header describe other bytes of the same records.
func setRecords(head []byte, codec int8, body []byte) {
	attributes := binary.BigEndian.Uint16(head[offAttributes:])
	binary.BigEndian.PutUint16(head[offAttributes:], attributes&^attrCodecMask|uint16(codec))
	binary.BigEndian.PutUint32(head[offLength:], uint32(BatchHeaderLen-batchPrefixLen+len(body)))
	crc := crc32.Checksum(head[offAttributes:BatchHeaderLen], castagnoli)
	binary.BigEndian.PutUint32(head[offCRC:], crc32.Update(crc, castagnoli, body))
}

// fullFillers has the records of the longest fillers by fullFillerKey, because a long gap has thousands of them.
var fullFillers sync.Map

type fullFillerKey struct {
	shape fillerShape
	codec int8
}

// compressed returns the records in a codec. The caller must not modify them.
func (s fillerShape) compressed(codec int8) []byte {
	if s.count < MaxFillerCount {
		return s.compress(codec)
	}
	key := fullFillerKey{s, codec}
	body, found := fullFillers.Load(key)
	if !found {
		body, _ = fullFillers.LoadOrStore(key, s.compress(codec))
	}
	return body.([]byte)
}

func (s fillerShape) compress(codec int8) []byte {
	if codec == codecZstd {
		return s.encodeFrame()
	}
	body, _ := appendDeflated(nil, codec, s.records()) // gzip cannot fail on a few MiB in memory
	return body
}

// frame returns the records in zstd.
func (s fillerShape) frame() []byte { return s.compressed(codecZstd) }
