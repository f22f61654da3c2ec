package kafkawire

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"iter"
)

// The layout of a record batch of magic 2
// (org.apache.kafka.common.record.DefaultRecordBatch). The checksum covers everything from
// the attributes on; brokers may change the bytes before them.
//
//	 0 base offset      8      27 base timestamp   8
//	 8 length           4      35 max timestamp    8
//	12 leader epoch     4      43 producer id      8
//	16 magic            1      51 producer epoch   2
//	17 crc              4      53 base sequence    4
//	21 attributes       2      57 record count     4
//	23 last offset delta 4     61 records
const (
	offBaseOffset      = 0
	offLength          = 8
	offLeaderEpoch     = 12
	offMagic           = 16
	offCRC             = 17
	offAttributes      = 21
	offLastOffsetDelta = 23
	offBaseTimestamp   = 27
	offMaxTimestamp    = 35
	offProducerID      = 43
	offProducerEpoch   = 51
	offBaseSequence    = 53
	offCount           = 57

	// BatchHeaderLen is the length in bytes of a batch header.
	BatchHeaderLen = 61
	// batchPrefixLen is the length of the bytes that the length field does not count.
	batchPrefixLen = offLength + 4
)

// The bits of a batch's attributes.
const (
	attrCodecMask     = 0x07
	attrLogAppendTime = 0x08
	attrTransactional = 0x10
	attrControl       = 0x20
	attrDeleteHorizon = 0x40 // set by the cleaner, which puts that time in place of the base timestamp

	// attrLeaderTime is Lockstep's own mark, in a bit that Kafka stores but does not use: the leader set the timestamps
	// (message.timestamp.type LogAppendTime). Brokers refuse attrLogAppendTime from clients, so the proxy puts it in
	// place of this mark when it serves consumers.
	attrLeaderTime = 0x4000
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch is a view of the bytes of one record batch of magic 2, header included. Its
// accessors do not check the length: get a Batch only from ParseBatch, Batches or CheckProduce.
type Batch []byte

// ParseBatch returns the first batch in b, aliasing it, and the bytes after it. It checks
// that the batch is complete and of magic 2, but neither its checksum nor its records. It
// returns ErrMalformed, also for the incomplete batch at the end of a Fetch response.
func ParseBatch(b []byte) (batch Batch, rest []byte, err error) {
	if len(b) < BatchHeaderLen {
		return nil, b, fmt.Errorf("parse record batch: %w: %d bytes, a header has %d", ErrMalformed, len(b), BatchHeaderLen)
	}
	length := int64(int32(binary.BigEndian.Uint32(b[offLength:])))
	if size := batchPrefixLen + length; size < BatchHeaderLen || size > int64(len(b)) {
		return nil, b, fmt.Errorf("parse record batch: %w: length %d of %d bytes", ErrMalformed, length, len(b))
	}
	size := int(batchPrefixLen + length)
	batch = Batch(b[:size:size])
	if batch.Magic() != 2 {
		return nil, b, fmt.Errorf("parse record batch: %w: magic %d", ErrMalformed, batch.Magic())
	}
	return batch, b[size:], nil
}

// Batches iterates over the batches in records, aliasing them. If it reaches bytes that ParseBatch refuses, such as an incomplete
// last batch, it yields a nil batch with that error and ends. The loop may overwrite the batches that it has been given.
func Batches(records []byte) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		for rest := records; len(rest) > 0; {
			b, next, err := ParseBatch(rest)
			if !yield(b, err) || err != nil {
				return
			}
			rest = next
		}
	}
}

// WholeBatches is Batches for a caller that ignores everything from the first incomplete or malformed batch on.
func WholeBatches(records []byte) iter.Seq[Batch] {
	return func(yield func(Batch) bool) {
		for b, err := range Batches(records) {
			if err != nil || !yield(b) {
				return
			}
		}
	}
}

// IsMessageSet reports whether records are in message format 0 or 1, which preceded batches.
func IsMessageSet(records []byte) bool { return len(records) > offMagic && records[offMagic] < 2 }

// TransactionalProducer reads the header of the first batch in records, which are not checked yet.
// ok is false unless it says that the batch belongs to a transaction.
func TransactionalProducer(records []byte) (id int64, epoch int16, ok bool) {
	b := Batch(records)
	if len(b) < BatchHeaderLen || b.Magic() != 2 || !b.IsTransactional() {
		return -1, -1, false
	}
	return b.ProducerID(), b.ProducerEpoch(), true
}

func (b Batch) int16(off int) int16 { return int16(binary.BigEndian.Uint16(b[off:])) }
func (b Batch) int32(off int) int32 { return int32(binary.BigEndian.Uint32(b[off:])) }
func (b Batch) int64(off int) int64 { return int64(binary.BigEndian.Uint64(b[off:])) }

// BaseOffset is the offset of the first record; 0 from a producer.
func (b Batch) BaseOffset() int64 { return b.int64(offBaseOffset) }

// Magic is the format version, always 2.
func (b Batch) Magic() int8 { return int8(b[offMagic]) }

// CRC is the stored CRC-32C; see ChecksumOK.
func (b Batch) CRC() uint32 { return binary.BigEndian.Uint32(b[offCRC:]) }

// Attributes are the attribute bits as stored.
func (b Batch) Attributes() int16 { return b.int16(offAttributes) }

// Codec is the compression codec: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
func (b Batch) Codec() int8 { return int8(b.Attributes() & attrCodecMask) }

// TimestampTypeAppend reports whether a broker set the batch's timestamp.
func (b Batch) TimestampTypeAppend() bool { return b.Attributes()&attrLogAppendTime != 0 }

// IsTransactional reports whether the batch belongs to a transaction.
func (b Batch) IsTransactional() bool { return b.Attributes()&attrTransactional != 0 }

// IsControl reports whether the batch contains a transaction marker instead of records.
func (b Batch) IsControl() bool { return b.Attributes()&attrControl != 0 }

// LastOffsetDelta is the last record's offset minus the base offset.
func (b Batch) LastOffsetDelta() int32 { return b.int32(offLastOffsetDelta) }

// BaseTimestamp is the first record's timestamp in milliseconds.
func (b Batch) BaseTimestamp() int64 { return b.int64(offBaseTimestamp) }

// MaxTimestamp is the highest timestamp in milliseconds, -1 if there is none.
func (b Batch) MaxTimestamp() int64 { return b.int64(offMaxTimestamp) }

// ProducerID is the idempotent producer's id, -1 if there is none.
func (b Batch) ProducerID() int64 { return b.int64(offProducerID) }

// ProducerEpoch is the producer's epoch, -1 without a producer id.
func (b Batch) ProducerEpoch() int16 { return b.int16(offProducerEpoch) }

// BaseSequence is the first record's sequence, -1 without a producer id.
func (b Batch) BaseSequence() int32 { return b.int32(offBaseSequence) }

// Count is the header's number of records.
func (b Batch) Count() int32 { return b.int32(offCount) }

// ChecksumOK reports whether the stored CRC is correct.
func (b Batch) ChecksumOK() bool {
	return b.CRC() == crc32.Checksum(b[offAttributes:], castagnoli)
}

// identityLen is the length of a producer's identity in a header: id, epoch and sequence.
const identityLen = offCount - offProducerID

func identity(producerID int64, epoch int16, baseSequence int32) (id [identityLen]byte) {
	binary.BigEndian.PutUint64(id[:], uint64(producerID))
	binary.BigEndian.PutUint16(id[offProducerEpoch-offProducerID:], uint16(epoch))
	binary.BigEndian.PutUint32(id[offBaseSequence-offProducerID:], uint32(baseSequence))
	return id
}

// minSizeToPatchCRC is the batch size from which patching the checksum is faster than recomputing it.
const minSizeToPatchCRC = 2 << 10

// CRCWithProducer is the checksum of b with other producer fields: id, epoch and base sequence.
//
// The checksum of a larger batch is not computed from its bytes, but corrected from the stored one by the difference of
// the producer fields. So it is correct only if the stored one is: CheckProduce verified that before the batch was
// proposed, and Raft entries have their own checksums. If the bytes changed anyway, the result does not match them and
// the broker refuses the batch. A newly computed checksum would hide the change.
func CRCWithProducer(b Batch, producerID int64, epoch int16, baseSequence int32) uint32 {
	id := identity(producerID, epoch, baseSequence)
	if len(b) < minSizeToPatchCRC {
		crc := crc32.Checksum(b[offAttributes:offProducerID], castagnoli)
		crc = crc32.Update(crc, castagnoli, id[:])
		return crc32.Update(crc, castagnoli, b[offCount:])
	}
	for i := range id {
		id[i] ^= b[offProducerID+i]
	}
	return b.CRC() ^ crcShift(bareCRC(id[:]), len(b)-offCount)
}

// SetProducer replaces the producer fields of b and corrects the checksum, which must be correct before. The base
// offset stays. Never use it on a transactional batch, which must keep its producer.
func SetProducer(b Batch, producerID int64, epoch int16, baseSequence int32) {
	crc := CRCWithProducer(b, producerID, epoch, baseSequence)
	id := identity(producerID, epoch, baseSequence)
	copy(b[offProducerID:], id[:])
	binary.BigEndian.PutUint32(b[offCRC:], crc)
}

// HeaderWithProducer returns b's header as the given producer would have sent it, with base offset 0 and partition leader epoch
// −1. crc is the result of CRCWithProducer. b's own bytes from BatchHeaderLen on follow the header, so a caller can write the two
// to a connection without a copy.
func HeaderWithProducer(b Batch, producerID int64, epoch int16, baseSequence int32, crc uint32) (head [BatchHeaderLen]byte) {
	copy(head[:], b)
	id := identity(producerID, epoch, baseSequence)
	copy(head[offProducerID:], id[:])
	binary.BigEndian.PutUint64(head[offBaseOffset:], 0)
	binary.BigEndian.PutUint32(head[offLeaderEpoch:], ^uint32(0))
	binary.BigEndian.PutUint32(head[offCRC:], crc)
	return head
}
