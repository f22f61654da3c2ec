package partlog

import (
	"fmt"
	"math"
	"slices"

	"lockstep/kafkawire"
)

// producerBase is the lowest producer id of appliers, which write committed batches to brokers. Clients' ids never reach it.
const producerBase = int64(1) << 61

// maxTopic bounds the topic ids that are recognised in a producer id. The catalog counts them from 1, and
// a thousand new topics a second would reach it in 34 years. Some brokers give their clients random
// producer ids, and the bound keeps those from passing for Lockstep's.
const maxTopic = 1 << 40

// ProducerID returns the producer id that every node's applier uses for a topic. A topic that is
// created again gets another one. Outside this package only tests may ask for it.
func ProducerID(topic uint64) int64 { return producerBase + int64(topic) }

// TopicOf returns the topic id in an applier's or copy producer's batch. It reports false for any other, or a transactional one.
func TopicOf(b kafkawire.Batch) (topic uint64, ours bool) {
	if id := b.ProducerID(); isCopyProducer(id) || id >= ProducerID(0) && id <= ProducerID(maxTopic) {
		return uint64((id - producerBase) % copyProducerDistance), true
	}
	return 0, false
}

// Foreign describes a batch's unexpected writer. It returns "" for this topic's applier, its copy producer, or a transaction.
func Foreign(topic uint64, b kafkawire.Batch) string {
	if pid := ProducerID(topic); b.ProducerID() != pid && b.ProducerID() != copyProducerID(topic) && (b.ProducerID() < brokerProducerBase || !OfTransaction(b)) {
		return fmt.Sprintf("was written by producer %d, not by lockstep (%d): something else writes to this broker", b.ProducerID(), pid)
	}
	return ""
}

// EpochSequence is the applier's producer epoch and sequence at an offset. The zero value is unknown.
type EpochSequence struct {
	Epoch    int16
	Sequence int32
	Known    bool
}

// EpochStart returns sequence 0 of an epoch. A broker accepts a producer's new epoch only from sequence 0 on
// (ProducerAppendInfo.checkSequence), and refuses the old epoch from then on.
func EpochStart(epoch int16) EpochSequence { return EpochSequence{Epoch: epoch, Known: true} }

// after advances the sequence by n, modulo 2^31.
func (s EpochSequence) after(n int64) EpochSequence {
	s.Sequence = int32((int64(s.Sequence) + n) & math.MaxInt32)
	return s
}

// Adopted returns the epoch and sequence assumed for an offset of a log from before its adoption.
func Adopted(offset int64) EpochSequence { return EpochStart(0).after(offset) }

// AsCommitted returns batches of a broker's log as nodes compare them. Other producers wrote the batches below end,
// before the topic was adopted: these get the applier's identity, and the leader's LogAppendTime mark if the broker set
// their timestamps. A transaction's batch only gets the id of a broker producer. AsCommitted does not change a batch
// that already has its identity or the copy producer's, a batch with a wrong checksum, or anything after a batch that
// cannot be parsed. It does not write to raw, but the result may alias it.
func AsCommitted(topic uint64, end int64, raw []byte) []byte {
	copied := false
	for at := 0; at < len(raw); {
		b, _, err := kafkawire.ParseBatch(raw[at:])
		if err != nil || b.BaseOffset() >= end {
			break
		}
		if needsProducerFields(topic, end, b) {
			if !copied {
				raw = slices.Clone(raw)
				copied = true
				b = kafkawire.Batch(raw[at : at+len(b)])
			}
			if OfTransaction(b) {
				kafkawire.SetProducer(b, b.ProducerID()|brokerProducerBase, b.ProducerEpoch(), b.BaseSequence())
			} else if !b.TimestampTypeAppend() || kafkawire.MarkAppendTime(b) {
				s := Adopted(b.BaseOffset())
				kafkawire.SetProducer(b, ProducerID(topic), s.Epoch, s.Sequence)
			}
		}
		at += len(b)
	}
	return raw
}

func needsProducerFields(topic uint64, end int64, b kafkawire.Batch) bool {
	if b.BaseOffset() < 0 || LastOffset(b) >= end || b.ProducerID() == copyProducerID(topic) {
		return false
	}
	if OfTransaction(b) {
		return b.ProducerID() < brokerProducerBase && b.ChecksumOK()
	}
	same := b.ProducerID() == ProducerID(topic) && EpochSequence{b.ProducerEpoch(), b.BaseSequence(), true} == Adopted(b.BaseOffset())
	return !same && b.ChecksumOK()
}

// WithoutProducer returns a batch that a broker takes at any offset. masked says that its producer id
// will be masked on the way.
func WithoutProducer(records []kafkawire.Record, masked bool) ([]byte, error) {
	producer := int64(-1)
	if masked {
		producer = ^producer
	}
	return kafkawire.AppendBatch(nil, 0, records, producer, -1, -1)
}
