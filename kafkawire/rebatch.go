package kafkawire

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AppendBatch appends one batch with the records to dst, compressed with codec (0 to 4),
// with base offset 0 as from a producer. Offset deltas count from 0; timestamps, their type,
// the framing and payloads stay. It is for consecutive records that compaction left.
func AppendBatch(dst []byte, codec int8, records []Record, producerID int64, epoch int16, baseSequence int32) ([]byte, error) {
	return appendRecords(dst, codec, records, producerID, epoch, baseSequence, func(i int) int32 { return int32(i) })
}

// AppendWithGaps is AppendBatch for records of one stored batch, which keep the distances between their offsets. If there is a
// gap, a broker takes the batch only in a segment file.
func AppendWithGaps(dst []byte, codec int8, records []Record, producerID int64, epoch int16, baseSequence int32) ([]byte, error) {
	return appendRecords(dst, codec, records, producerID, epoch, baseSequence, func(i int) int32 { return records[i].OffsetDelta - records[0].OffsetDelta })
}

func appendRecords(dst []byte, codec int8, records []Record, producerID int64, epoch int16, baseSequence int32, delta func(i int) int32) ([]byte, error) {
	if len(records) == 0 {
		return dst, fmt.Errorf("make a record batch: %w: no records", ErrMalformed)
	}
	base := records[0].TimestampMs
	newest := int64(-1)
	stamped := true
	var body, record []byte
	for i, r := range records {
		newest = max(newest, r.TimestampMs)
		stamped = stamped && r.LogAppendTime
		record = append(record[:0], 0)
		record = binary.AppendVarint(record, r.TimestampMs-base)
		record = binary.AppendVarint(record, int64(delta(i)))
		record = append(record, r.Payload...)
		body = binary.AppendVarint(body, int64(len(record)))
		body = append(body, record...)
	}
	body, err := appendFramed(nil, codec, records[0].Sized, body)
	if err != nil {
		return dst, fmt.Errorf("compress %d records: %w", len(records), err)
	}
	attributes := int16(codec)
	if stamped {
		attributes |= attrLeaderTime
	}
	return appendNewBatch(dst, kmsg.RecordBatch{
		Attributes: attributes, FirstTimestamp: base, MaxTimestamp: newest,
		ProducerID: producerID, ProducerEpoch: epoch, FirstSequence: baseSequence,
		NumRecords: int32(len(records)), LastOffsetDelta: delta(len(records) - 1), Records: body,
	}), nil
}

// WithRecords returns a batch of b's producer and transaction that has only some of its records. They get consecutive offsets,
// from that of the first on.
func WithRecords(b Batch, records []Record) (Batch, error) {
	part, err := AppendBatch(nil, b.Codec(), records, b.ProducerID(), b.ProducerEpoch(), b.BaseSequence())
	if err != nil {
		return nil, err
	}
	if b.IsTransactional() {
		MarkTransactional(part)
	}

	binary.BigEndian.PutUint64(part[offBaseOffset:], uint64(b.BaseOffset()+int64(records[0].OffsetDelta)))
	return part, nil
}

// appendNewBatch appends b as from a producer. It fills in the fields that are constant or
// follow from the others.
func appendNewBatch(dst []byte, b kmsg.RecordBatch) []byte {
	start := len(dst)
	size := BatchHeaderLen + len(b.Records)
	b.Magic = 2
	b.PartitionLeaderEpoch = -1
	b.Length = int32(size - batchPrefixLen)
	b.LastOffsetDelta = max(b.LastOffsetDelta, b.NumRecords-1)
	dst = b.AppendTo(slices.Grow(dst, size))
	binary.BigEndian.PutUint32(dst[start+offCRC:], crc32.Checksum(dst[start+offAttributes:], castagnoli))
	return dst
}

// appendDeflated compresses records in the form that brokers and clients read.
func appendDeflated(dst []byte, codec int8, body []byte) ([]byte, error) {
	out := batchBuffer{b: dst, most: math.MaxInt32}
	w, release, err := openDeflater(codec, DefaultLevel, &out)
	if err != nil {
		return nil, err
	}
	defer release()
	if _, err := w.Write(body); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return out.b, nil
}
