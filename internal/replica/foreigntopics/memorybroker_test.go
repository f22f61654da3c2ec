package foreigntopics

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// memoryBroker has one topic with one partition, whose log a test changes as Kafka would.
type memoryBroker struct {
	Broker

	t          testing.TB
	uuid       byte
	epoch      int32
	policy     string
	start, end int64
	log        []kafkawire.Batch
	open       []broker.Producer
	written    int64  // makes every batch differ
	served     int    // batches
	serving    func() // is called before each of them; may be nil
}

const (
	testValueBytes    = 16 << 10
	transactionalFlag = 0x10
)

// write appends batches of two records.
func (b *memoryBroker) write(batches int, producer int64, attributes byte) {
	payload := append(binary.AppendVarint([]byte{1}, testValueBytes), make([]byte, testValueBytes+1)...) // no key, no headers
	sequence := int32(0)
	if last, ok := b.producers()[producer]; ok {
		sequence = last.LastSequence + 1
	}

	for i := range int32(batches) {
		b.written++
		record := kafkawire.Record{TimestampMs: b.written, Payload: payload}
		raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{record, record}, producer, 0, sequence+2*i)
		if err != nil {
			b.t.Fatal(err)
		}

		raw[22] |= attributes
		binary.BigEndian.PutUint64(raw, uint64(b.end))
		binary.BigEndian.PutUint32(raw[12:], uint32(b.epoch))
		binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
		b.log, b.end = append(b.log, raw), b.end+2
	}
}

func (b *memoryBroker) truncate(batches int) {
	b.log, b.end = b.log[:len(b.log)-batches], b.end-2*int64(batches)
}

// clean removes all batches but the newest.
func (b *memoryBroker) clean(keep int) { b.log = b.log[len(b.log)-keep:] }

func (b *memoryBroker) producers() map[int64]broker.Producer {
	all := make(map[int64]broker.Producer)
	for _, batch := range b.log {
		s := partlog.SenderOf(batch)
		all[s.Producer] = broker.Producer{ID: s.Producer, LastSequence: s.Last, OpenFrom: -1}
	}
	return all
}

func (b *memoryBroker) Producers(context.Context, string, int32) ([]broker.Producer, error) {
	all := slices.Clone(b.open)
	for _, p := range b.producers() {
		all = append(all, p)
	}
	return all, nil
}

func (b *memoryBroker) Batches(_ context.Context, _ string, _ int32, from, to int64, fn func([]byte) error) error {
	for _, batch := range b.log {
		if partlog.LastOffset(batch) < from || batch.BaseOffset() >= to {
			continue
		}
		if b.serving != nil {
			b.serving()
		}
		if partlog.LastOffset(batch) < b.start {
			return broker.ErrNoBatch
		}

		b.served++
		if err := fn(batch); err != nil {
			return err
		}
	}
	return nil
}

func (b *memoryBroker) size() (bytes int64) {
	for _, batch := range b.log {
		if partlog.LastOffset(batch) >= b.start {
			bytes += int64(len(batch))
		}
	}
	return bytes
}

func (b *memoryBroker) LogSizes(context.Context, string, int32) (map[int32]int64, error) {
	return map[int32]int64{0: b.size()}, nil
}

func (b *memoryBroker) TopicSizes(context.Context) (map[string]int64, error) {
	return map[string]int64{"t": b.size()}, nil
}

func (b *memoryBroker) Topic(_ context.Context, name string) (broker.TopicInfo, error) {
	return broker.TopicInfo{Name: name, UUID: [16]byte{b.uuid}, Partitions: 1, Epochs: []int32{b.epoch}}, nil
}

func (b *memoryBroker) LogEnd(context.Context, string, int32) (start, end int64, err error) {
	return b.start, b.end, nil
}

func (b *memoryBroker) LogEnds(context.Context, string, int32) (starts, ends map[int32]int64, err error) {
	return map[int32]int64{0: b.start}, map[int32]int64{0: b.end}, nil
}

func (b *memoryBroker) TopicConfig(context.Context, string) (map[string]string, error) {
	return map[string]string{"cleanup.policy": b.policy}, nil
}

func (b *memoryBroker) OwnTopicConfig(ctx context.Context, name string) (map[string]string, error) {
	return b.TopicConfig(ctx, name)
}

func (*memoryBroker) CoordinatedTransactions(context.Context, string) ([]broker.Coordinated, error) {
	return nil, nil
}
