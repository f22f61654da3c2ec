package kafkawire

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"sort"
)

// maxCutBytes is the most decompressed bytes of a batch that Cut reads. Compaction can make a merged
// batch's records a little longer.
const maxCutBytes = 4 * MaxMergedBytes

// Oversized returns the first batch in a Fetch response's records if it exceeds limit bytes and may have been merged from several
// producers' batches. The broker's log does not record whether a batch was merged.
func Oversized(records []byte, limit int) (Batch, bool) {
	if len(records) <= limit {
		return nil, false
	}
	b, _, err := ParseBatch(records)
	return b, err == nil && len(b) > limit && b.MayBeMerged()
}

// MayBeMerged reports whether a batch in a broker's log may have been merged from several.
func (b Batch) MayBeMerged() bool {
	return len(b) <= MaxMergedBytes && b.Count() > 1 &&
		b.Attributes()&(attrLogAppendTime|attrLeaderTime|attrTransactional|attrControl) == 0
}

// Cut returns a new batch with b's records from an offset on: as many as fit into limit bytes, but at least one. The batch starts
// at its first record and ends just before the first omitted one, so a consumer resumes there. Codec, framing, producer, timestamps
// and payloads are unchanged.
//
// If compaction has removed all records from that offset on, the batch has b's last record. Consumers drop that record, as they do
// in the whole batch that Kafka would return, whereas some cannot read a batch without records.
//
// Cut returns ErrMalformed if b is damaged, or has more than 1 MiB when it is decompressed. Such a
// batch must be passed on as it is.
func Cut(b Batch, from int64, limit int) (Batch, error) {
	if !b.ChecksumOK() {
		return nil, fmt.Errorf("cut the batch at offset %d: %w: its checksum does not match", b.BaseOffset(), ErrMalformed)
	}
	inflated := scratch.Get().(*[]byte)
	written := scratch.Get().(*[]byte)
	defer scratch.Put(inflated)
	defer scratch.Put(written)
	c := cutting{of: b, plain: (*written)[:0], last: b.BaseOffset() + int64(b.LastOffsetDelta())}
	records, err := plainRecords(b, maxCutBytes, inflated)
	if err == nil {
		err = c.take(records, from)
	}
	*written = c.plain
	if err != nil {
		return nil, fmt.Errorf("cut the batch at offset %d: %w: %w", b.BaseOffset(), ErrMalformed, err)
	}
	if len(c.ends) == 0 {
		return b, nil
	}
	// Estimate the compression ratio from the whole batch first, then from the previous attempt.
	room := int64(min(max(limit, 0), math.MaxInt32) - BatchHeaderLen)
	plain := len(records)
	packed := len(b) - BatchHeaderLen
	n := len(c.ends)
	for {
		guess := room * int64(plain) / int64(packed)
		if b.Codec() != codecNone {
			guess -= guess / 8
		}
		n = max(1, sort.Search(n, func(i int) bool { return int64(c.ends[i].at) > guess }))
		out, err := c.batch(n)
		if err != nil || len(out) <= limit || n == 1 {
			return out, err
		}
		plain = c.ends[n-1].at
		packed = len(out) - BatchHeaderLen
		n--
	}
}

// cutting holds the decompressed records from Cut's offset on; Cut returns a prefix of them.
type cutting struct {
	of    Batch
	plain []byte // with offset deltas from the first
	ends  []recordEnd
	last  int64 // the last offset of a batch with all of them
}

type recordEnd struct {
	at       int // in plain
	offset   int64
	newestMs int64 // of this record and those before it
}

// take collects the records from an offset on, and the last record in any case.
func (c *cutting) take(records []byte, from int64) error {
	previous := int64(-1)
	newestMs := int64(-1)
	for range c.of.Count() {
		record, rest, err := nextRecord(records)
		if err != nil {
			return err
		}
		r, err := readRecordHead(record)
		if err != nil {
			return err
		}
		if r.offsetDelta <= previous || r.offsetDelta > int64(c.of.LastOffsetDelta()) {
			return errRecordOrder
		}
		records = rest
		previous = r.offsetDelta
		offset := c.of.BaseOffset() + r.offsetDelta
		first := offset
		if offset < from && len(rest) > 0 {
			continue
		}
		if len(c.ends) > 0 {
			first = c.ends[0].offset
		}
		r.offsetDelta = offset - first
		newestMs = max(newestMs, c.of.BaseTimestamp()+r.timeDelta)
		c.plain = r.appendTo(c.plain)
		c.ends = append(c.ends, recordEnd{len(c.plain), offset, newestMs})
	}
	if len(records) > 0 {
		return errRecordLength
	}
	return nil
}

// batch returns a batch of the first n records.
func (c *cutting) batch(n int) (Batch, error) {
	b := c.of
	be := binary.BigEndian
	first := c.ends[0].offset
	end := c.ends[n-1]
	last := c.last
	if n < len(c.ends) {
		last = c.ends[n].offset - 1
	}
	out, err := appendFramed(append([]byte(nil), b[:BatchHeaderLen]...), b.Codec(), b.Sized(), c.plain[:end.at])
	if err != nil {
		return nil, fmt.Errorf("compress %d records of the batch at offset %d: %w", n, b.BaseOffset(), err)
	}
	be.PutUint64(out[offBaseOffset:], uint64(first))
	be.PutUint32(out[offLength:], uint32(len(out)-batchPrefixLen))
	be.PutUint32(out[offLastOffsetDelta:], uint32(last-first))
	if b.Attributes()&(attrLogAppendTime|attrLeaderTime) == 0 {
		be.PutUint64(out[offMaxTimestamp:], uint64(end.newestMs))
	}
	if sequence := int64(b.BaseSequence()); sequence >= 0 {
		be.PutUint32(out[offBaseSequence:], uint32((sequence+first-b.BaseOffset())&math.MaxInt32))
	}
	be.PutUint32(out[offCount:], uint32(n))
	be.PutUint32(out[offCRC:], crc32.Checksum(out[offAttributes:], castagnoli))
	return out, nil
}

// rawRecord is a record whose key, value and headers are still encoded.
type rawRecord struct {
	attributes             byte
	timeDelta, offsetDelta int64
	payload                []byte
}

// nextRecord returns the first of some decompressed records, without its length.
func nextRecord(records []byte) (record, rest []byte, err error) {
	size, k := binary.Varint(records)
	if k <= 0 || size < minRecordLen-1 || size > int64(len(records)-k) {
		return nil, nil, errRecordCut
	}
	return records[k : k+int(size)], records[k+int(size):], nil
}

func readRecordHead(record []byte) (rawRecord, error) {
	timeDelta, timeLen := binary.Varint(record[1:])
	if timeLen <= 0 {
		return rawRecord{}, errRecordLength
	}
	offsetDelta, offsetLen := binary.Varint(record[1+timeLen:])
	if offsetLen <= 0 {
		return rawRecord{}, errRecordLength
	}
	return rawRecord{record[0], timeDelta, offsetDelta, record[1+timeLen+offsetLen:]}, nil
}

func (r *rawRecord) appendTo(dst []byte) []byte {
	var mem [recordHead]byte
	head := binary.AppendVarint(append(mem[:0], r.attributes), r.timeDelta)
	head = binary.AppendVarint(head, r.offsetDelta)
	dst = binary.AppendVarint(dst, int64(len(head)+len(r.payload)))
	return append(append(dst, head...), r.payload...)
}
