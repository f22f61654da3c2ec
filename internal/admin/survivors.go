package admin

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"

	"lockstep/kafkawire"
)

const (
	survivorsPerLine = 200     // keeps a line of a digest below maxLine
	survivorBytes    = 1 << 30 // bounds one decompressed batch
)

// errRecords is returned for a digest whose records cannot be read.
var errRecords = errors.New("unreadable list of records")

// EachRecord calls fn with the offset of each record in the digest, and a hash of its
// timestamp, key, value and headers.
func (b *BatchDigest) EachRecord(fn func(offset int64, hash uint64)) error {
	raw, err := base64.StdEncoding.DecodeString(b.Records)
	if err != nil {
		return fmt.Errorf("%w: %w", errRecords, err)
	}
	for len(raw) > 0 {
		delta, n := binary.Uvarint(raw)
		if n <= 0 || len(raw) < n+8 || delta > uint64(b.Last-b.Base) {
			return errRecords
		}
		fn(b.Base+int64(delta), binary.BigEndian.Uint64(raw[n:]))
		raw = raw[n+8:]
	}
	return nil
}

// survivors emits the digest lines for the records that survived compaction in a batch. All lines but the last have More set.
func survivors(b kafkawire.Batch, d BatchDigest, h *hasher, emit func(BatchDigest) error) error {
	if b.IsFiller() || b.IsControl() {
		return emit(d)
	}
	var line []byte
	n := 0
	var failed error
	err := kafkawire.VisitRecords(b, survivorBytes, func(r kafkawire.Record) bool {
		if n == survivorsPerLine {
			part := d
			part.More = true
			part.Records = base64.StdEncoding.EncodeToString(line)
			if failed = emit(part); failed != nil {
				return false
			}
			line = line[:0]
			n = 0
		}
		line = binary.AppendUvarint(line, uint64(r.OffsetDelta))
		line = binary.BigEndian.AppendUint64(line, h.record(d.Base+int64(r.OffsetDelta), r.TimestampMs, r.Payload))
		n++
		return true
	})
	if err = errors.Join(failed, err); err != nil {
		return err
	}
	d.Records = base64.StdEncoding.EncodeToString(line)
	return emit(d)
}
