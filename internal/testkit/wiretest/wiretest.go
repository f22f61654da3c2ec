// Package wiretest reads whole frames and stamps batches, for tests that play a client or a broker.
package wiretest

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"lockstep/kafkawire"
)

// ReadFrame returns the body of one request. It fails as kafkawire.ReadFrameSize does, or with io.ErrUnexpectedEOF.
func ReadFrame(r io.Reader, limit int32) ([]byte, error) {
	size, err := kafkawire.ReadFrameSize(r, limit)
	if err != nil {
		return nil, err
	}
	return readBody(r, size)
}

// ReadResponseFrame is ReadFrame for responses, which may be as short as their correlation id.
func ReadResponseFrame(r io.Reader, limit int32) ([]byte, error) {
	var size int32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size < 4 || size > limit {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", kafkawire.ErrFrameSize, size, limit)
	}
	return readBody(r, size)
}

// readBody takes memory as bytes arrive, because fuzzed frames only claim their sizes.
func readBody(r io.Reader, size int32) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r, int64(size)))
	if err != nil {
		return nil, err
	}
	if len(body) < int(size) {
		return nil, io.ErrUnexpectedEOF
	}
	return body, nil
}

// WithProducer returns a copy of b as the given producer would have sent it.
func WithProducer(b kafkawire.Batch, producerID int64, epoch int16, baseSequence int32) []byte {
	crc := kafkawire.CRCWithProducer(b, producerID, epoch, baseSequence)
	head := kafkawire.HeaderWithProducer(b, producerID, epoch, baseSequence, crc)
	return append(head[:], b[kafkawire.BatchHeaderLen:]...)
}

// Marker returns a transaction marker as a broker writes it for WriteTxnMarkers, with base offset 0.
func Marker(producerID int64, producerEpoch int16, coordinatorEpoch int32, commit bool, timestampMs int64) kafkawire.Batch {
	const (
		crcAt              = 17
		attributesAt       = 21
		baseTimestampAt    = 27
		maxTimestampAt     = 35
		coordinatorEpochAt = kafkawire.MarkerLen - 5 // only the number of headers follows
	)

	b := kafkawire.AppendMarker(nil, producerID, producerEpoch, commit)
	binary.BigEndian.PutUint32(b[coordinatorEpochAt:], uint32(coordinatorEpoch))
	binary.BigEndian.PutUint64(b[baseTimestampAt:], uint64(timestampMs))
	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(timestampMs))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}
