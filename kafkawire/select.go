package kafkawire

import (
	"encoding/binary"
	"hash/crc32"
)

// Offsets is the range [First, End).
type Offsets struct{ First, End int64 }

// Offsets returns the offset range that a stored batch covers.
func (b Batch) Offsets() Offsets {
	return Offsets{b.BaseOffset(), b.BaseOffset() + int64(b.LastOffsetDelta()) + 1}
}

// Occupied returns the offset ranges in which a batch has records, in order; compaction leaves gaps. It returns the batch's whole
// range if the batch is unreadable or decompresses to more than 1 MiB.
func (b Batch) Occupied() (all []Offsets) {
	if b.Count() == 0 {
		return nil
	}
	if b.Count() > b.LastOffsetDelta() {
		return []Offsets{b.Offsets()}
	}
	err := eachRecord(b, func(offset int64, _ []byte) bool {
		if n := len(all); n > 0 && all[n-1].End == offset {
			all[n-1].End++
		} else {
			all = append(all, Offsets{offset, offset + 1})
		}
		return true
	})
	if err != nil {
		return []Offsets{b.Offsets()}
	}
	return all
}

// AppendSelected appends an uncompressed batch with b's records in the sorted ranges wanted. Like a compacted batch, it keeps b's
// offset range, timestamps and record bytes. If that saves no space, or b is unreadable or decompresses to more than 1 MiB, b is
// appended whole. b's checksum must be correct.
func AppendSelected(dst []byte, b Batch, wanted []Offsets) []byte {
	if len(wanted) == 1 && wanted[0] == b.Offsets() {
		return append(dst, b...)
	}
	at := len(dst)
	count := uint32(0)
	dst = append(dst, b[:BatchHeaderLen]...)
	err := eachRecord(b, func(offset int64, record []byte) bool {
		for len(wanted) > 0 && wanted[0].End <= offset {
			wanted = wanted[1:]
		}
		if len(wanted) > 0 && wanted[0].First <= offset {
			dst = append(dst, record...)
			count++
		}
		return len(wanted) > 0 && len(dst)-at < len(b)
	})
	if err != nil || len(dst)-at >= len(b) {
		return append(dst[:at], b...)
	}
	out := dst[at:]
	be := binary.BigEndian
	be.PutUint32(out[offLength:], uint32(len(out)-batchPrefixLen))
	be.PutUint16(out[offAttributes:], uint16(b.Attributes()&^attrCodecMask))
	be.PutUint32(out[offCount:], count)
	be.PutUint32(out[offCRC:], crc32.Checksum(out[offAttributes:], castagnoli))
	return dst
}

// eachRecord calls visit with each record, including its length prefix, until visit returns false.
func eachRecord(b Batch, visit func(offset int64, record []byte) bool) error {
	inflated := scratch.Get().(*[]byte)
	defer scratch.Put(inflated)
	records, err := plainRecords(b, maxCutBytes, inflated)
	if err != nil {
		return err
	}
	previous := int64(-1)
	for range b.Count() {
		record, rest, err := nextRecord(records)
		if err != nil {
			return err
		}
		r, err := readRecordHead(record)
		if err != nil {
			return err
		}
		if r.offsetDelta <= previous || r.offsetDelta > int64(b.LastOffsetDelta()) {
			return errRecordOrder
		}
		if !visit(b.BaseOffset()+r.offsetDelta, records[:len(records)-len(rest)]) {
			return nil
		}
		records = rest
		previous = r.offsetDelta
	}
	if len(records) > 0 {
		return errRecordLength
	}
	return nil
}
