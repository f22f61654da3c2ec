package offsetslog

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// The newest versions that both Burrow and kminion read.
const (
	keyVersion   = 1
	valueVersion = 3
)

// groupKeyVersion marks the key of a whole group. Burrow forgets a group only by its tombstone.
const groupKeyVersion = 2

// recordOverhead is at least what a batch adds to a record's payload.
const recordOverhead = 24

// encode returns batches of the first records: at least one, and otherwise no more than maxBytes.
func encode(records []*record, maxBytes int) (batches []byte) {
	for len(records) > 0 {
		var run []kafkawire.Record
		base := records[0].offset
		size := len(batches) + kafkawire.BatchHeaderLen
		for ; len(records) > 0 && records[0].offset == base+int64(len(run)); records = records[1:] {
			payload := records[0].payload()
			size += len(payload) + recordOverhead
			if size > maxBytes && len(batches)+len(run) > 0 {
				break
			}
			run = append(run, kafkawire.Record{TimestampMs: records[0].timestampMs, Payload: payload})
		}
		if len(run) == 0 {
			break
		}
		at := len(batches)
		batches, _ = kafkawire.AppendBatch(batches, 0, run, -1, -1, -1) // only a codec can fail
		binary.BigEndian.PutUint64(batches[at:], uint64(base))          // the checksum does not cover it
	}
	kafkawire.SetEpochs(batches, -1)
	return batches
}

// payload returns the record's key, its value, and no headers.
func (r *record) payload() []byte {
	sized := func(b, field []byte) []byte { return append(binary.AppendVarint(b, int64(len(field))), field...) }
	b := sized(nil, (&kmsg.OffsetCommitKey{Version: keyVersion, Group: r.key.Group, Topic: r.key.Topic, Partition: r.key.Partition}).AppendTo(nil))
	if r.key.Topic == "" {
		b = sized(nil, (&kmsg.GroupMetadataKey{Version: groupKeyVersion, Group: r.key.Group}).AppendTo(nil))
	}
	if r.deleted {
		return append(binary.AppendVarint(b, -1), 0)
	}
	value := kmsg.OffsetCommitValue{Version: valueVersion, Offset: r.value.Offset, LeaderEpoch: r.value.LeaderEpoch.Kafka(),
		Metadata: r.value.Metadata, CommitTimestamp: r.timestampMs}
	return append(sized(b, value.AppendTo(nil)), 0)
}
