package kafkawire

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A marker is a control batch of one record. The record's key is a version and a type, and its value
// a version and the coordinator's epoch (ControlRecordType, EndTransactionMarker).
const (
	markerAbort  = 0
	markerCommit = 1

	// MarkerLen is the length of a marker as a broker first writes it.
	MarkerLen = BatchHeaderLen + 17
)

// AppendMarker appends a marker with base offset 0, without a timestamp, and with coordinator epoch 0.
func AppendMarker(dst []byte, producerID int64, epoch int16, commit bool) []byte {
	kind := byte(markerAbort)
	if commit {
		kind = markerCommit
	}
	record := []byte{
		2 * 16, 0, 0, 0, // length, attributes, timestamp delta, offset delta
		2 * 4, 0, 0, 0, kind,
		2 * 6, 0, 0, 0, 0, 0, 0,
		0, // headers
	}
	return appendNewBatch(dst, kmsg.RecordBatch{Attributes: attrTransactional | attrControl, FirstTimestamp: -1, MaxTimestamp: -1,
		ProducerID: producerID, ProducerEpoch: epoch, FirstSequence: -1, NumRecords: 1, Records: record})
}

// Marker reads a marker. ok is false for any other batch, and for a marker that the broker's cleaner
// has emptied.
func (b Batch) Marker() (commit, ok bool) {
	if !b.IsControl() || b.Count() != 1 {
		return false, false
	}
	err := VisitRecords(b, 1<<10, func(r Record) bool {
		if len(r.Key) >= 4 {
			kind := binary.BigEndian.Uint16(r.Key[2:])
			commit = kind == markerCommit
			ok = kind == markerCommit || kind == markerAbort
		}
		return false
	})
	return commit, ok && err == nil
}

// MarkTransactional makes a whole batch a transaction's, in place.
func MarkTransactional(b Batch) {
	binary.BigEndian.PutUint16(b[offAttributes:], uint16(b.Attributes())|attrTransactional)
	binary.BigEndian.PutUint32(b[offCRC:], crc32.Checksum(b[offAttributes:], castagnoli))
}
