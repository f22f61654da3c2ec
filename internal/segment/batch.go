package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"lockstep/kafkawire"
)

// Byte positions in the header of a record batch; see package kafkawire.
const (
	lengthAt        = 8
	lengthEnd       = 12
	crcAt           = 17
	attributesAt    = 21
	baseTimestampAt = 27
	maxTimestampAt  = 35
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrInvalid is returned for bytes that Kafka could not load.
var ErrInvalid = errors.New("invalid segment data")

// Place sets the header fields that a broker sets on append: the base offset, and the leader epoch (0, as in a new partition).
func Place(header kafkawire.Batch, base int64) {
	binary.BigEndian.PutUint64(header, uint64(base))
	kafkawire.SetEpochs(header[:kafkawire.BatchHeaderLen], 0)
}

// LastOffset returns the last offset that a batch covers.
func LastOffset(header kafkawire.Batch) int64 {
	return header.BaseOffset() + int64(header.LastOffsetDelta())
}

// Marker returns a commit marker with an offset and a timestamp.
func Marker(offset, timestampMs, producer int64, epoch int16) kafkawire.Batch {
	b := kafkawire.AppendMarker(nil, producer, epoch, true)
	Place(b, offset)
	binary.BigEndian.PutUint64(b[baseTimestampAt:], uint64(timestampMs))
	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(timestampMs))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], castagnoli))
	return b
}

func readMarker(header kafkawire.Batch, body []byte) (commit bool, coordinatorEpoch int32, err error) {
	const valueLen = 6 // a version and the coordinator's epoch

	whole := slices.Concat(header, body)
	commit, ok := whole.Marker()
	var value []byte
	err = kafkawire.VisitRecords(whole, 1<<10, func(r kafkawire.Record) bool {
		value = r.Value
		return false
	})
	if err != nil || !ok || len(value) < valueLen {
		return false, 0, invalid(header, "is a control batch, but not a transaction marker")
	}
	return commit, int32(binary.BigEndian.Uint32(value[2:])), nil
}

// checkBatch validates a batch as a broker does during log recovery. A broker that merely loads a segment validates nothing.
func checkBatch(header kafkawire.Batch, body []byte) error {
	switch {
	case header.Magic() != 2 || sizeOf(header) != int64(len(header)+len(body)):
		return invalid(header, "has a wrong format or length")
	case header.LastOffsetDelta() < 0 || header.BaseOffset() >= math.MaxInt64-math.MaxInt32:
		return invalid(header, "has impossible offsets")
	case header.CRC() != crc32.Update(crc32.Checksum(header[attributesAt:], castagnoli), castagnoli, body):
		return invalid(header, "has a wrong checksum")
	}
	return nil
}

func invalid(header kafkawire.Batch, what string) error {
	return fmt.Errorf("%w: the batch at offset %d %s", ErrInvalid, header.BaseOffset(), what)
}
