package embedded

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Byte offsets in a batch's header.
const (
	atCRC           = 17
	atAttributes    = 21
	atBaseTimestamp = 27
	atMaxTimestamp  = 35
	atProducer      = 43
)

// Transactional batches are disguised, so that kfake stores them as plain ones: the transactional and control bits move eight
// bits up, where Kafka uses none, and the producer id is complemented, which makes it negative.
const (
	transactionBits = 0x30
	disguisedBits   = transactionBits << 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func disguised(b kafkawire.Batch) bool {
	return b.Attributes()&disguisedBits != 0 && b.ProducerID() < 0
}

// toggleDisguise disguises a transaction's batch, or restores a disguised one.
func toggleDisguise(b kafkawire.Batch) {
	edit(b, func() {
		was := uint16(b.Attributes())
		now := was&^(transactionBits|disguisedBits) | was&transactionBits<<8 | was&disguisedBits>>8
		binary.BigEndian.PutUint16(b[atAttributes:], now)
		binary.BigEndian.PutUint64(b[atProducer:], uint64(^b.ProducerID()))
	})
}

// edit changes a batch, and updates its CRC. A CRC that was wrong stays wrong.
func edit(b kafkawire.Batch, change func()) {
	wrong := b.CRC() ^ crc32.Checksum(b[atAttributes:], castagnoli)
	change()
	binary.BigEndian.PutUint32(b[atCRC:], wrong^crc32.Checksum(b[atAttributes:], castagnoli))
}

// newMarker returns a marker as Kafka writes it.
func newMarker(m *kmsg.WriteTxnMarkersRequestMarker) kafkawire.Batch {
	b := kafkawire.Batch(kafkawire.AppendMarker(nil, m.ProducerID, m.ProducerEpoch, m.Committed))
	edit(b, func() {
		now := uint64(time.Now().UnixMilli())
		binary.BigEndian.PutUint64(b[atBaseTimestamp:], now)
		binary.BigEndian.PutUint64(b[atMaxTimestamp:], now)
		binary.BigEndian.PutUint32(coordinatorEpoch(b), uint32(m.CoordinatorEpoch))
	})
	return b
}

// coordinatorEpoch returns the bytes of that field in a marker. Only the record's header count follows.
func coordinatorEpoch(marker kafkawire.Batch) []byte { return marker[len(marker)-5 : len(marker)-1] }

// eachBatch calls fn with the whole batches in records, until it returns false. It returns their length.
func eachBatch(records []byte, fn func(kafkawire.Batch) bool) (length int) {
	for b := range kafkawire.WholeBatches(records) {
		if !fn(b) {
			break
		}
		length += len(b)
	}
	return length
}

func endOf(b kafkawire.Batch) int64 { return b.BaseOffset() + int64(b.LastOffsetDelta()) + 1 }
