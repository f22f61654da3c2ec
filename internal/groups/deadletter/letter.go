// Package deadletter writes the dead letters of share groups to their topics, in the form and by the rules of KIP-1191.
// Package sharepartition decides which records need one.
package deadletter

import (
	"encoding/binary"
	"strconv"

	"lockstep/kafkawire"
)

// Source is the share-partition that dead letters come from.
type Source struct {
	Group     string
	Topic     string
	Partition int32
}

// Letter is the dead letter of one record.
type Letter struct {
	Offset     int64
	Deliveries int16
	Rejected   bool // otherwise it has reached the delivery limit

	Copied     bool // Key and Value are the record's
	Key, Value []byte
}

func (l *Letter) message() string {
	if l.Rejected {
		return "Offset rejected by client."
	}
	return "Offset delivery count exceeded the threshold."
}

// payload encodes key, value and headers. Kafka does not copy the record's own headers.
func (l *Letter) payload(from Source) []byte {
	headers := [][2]string{
		{"__dlq.errors.topic", from.Topic},
		{"__dlq.errors.partition", strconv.Itoa(int(from.Partition))},
		{"__dlq.errors.offset", strconv.FormatInt(l.Offset, 10)},
		{"__dlq.errors.group", from.Group},
		{"__dlq.errors.delivery.count", strconv.Itoa(int(l.Deliveries))},
		{"__dlq.errors.message", l.message()},
	}

	b := kafkawire.AppendField(nil, l.Key)
	b = kafkawire.AppendField(b, l.Value)
	b = binary.AppendVarint(b, int64(len(headers)))
	for _, h := range headers {
		b = kafkawire.AppendField(b, []byte(h[0]))
		b = kafkawire.AppendField(b, []byte(h[1]))
	}
	return b
}

// batchBytes fits Kafka's default of max.message.bytes.
const batchBytes = 1_000_000

// batchOf encodes the first n letters: as many as fit into batchBytes, and at least one.
func batchOf(from Source, letters []Letter, nowMs int64) (batch []byte, n int, err error) {
	var records []kafkawire.Record
	size := 0
	for i := range letters {
		payload := letters[i].payload(from)
		size += len(payload)
		if i > 0 && size > batchBytes {
			break
		}
		records = append(records, kafkawire.Record{TimestampMs: nowMs, Payload: payload})
	}

	batch, err = kafkawire.AppendBatch(nil, 0, records, -1, -1, -1)
	return batch, len(records), err
}
