package broker

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

func newAppender(t *testing.T, cfg Config) *Appender {
	t.Helper()
	a := NewAppender(cfg)
	t.Cleanup(func() { _ = a.Close() })
	return a
}

func mustSession(t *testing.T, a *Appender) *Session {
	t.Helper()
	s, err := a.Session(brokertest.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func newReader(t *testing.T, addr string) *Reader {
	t.Helper()
	r := NewReader(Config{BootstrapServer: addr})
	t.Cleanup(func() { _ = r.Close() })
	return r
}

func newAdmin(t *testing.T, addr string) *Admin {
	t.Helper()
	a := NewAdmin(Config{BootstrapServer: addr})
	t.Cleanup(func() { _ = a.Close() })
	return a
}

// applierPID is the producer id of the batches in tests.
const applierPID = 1<<40 + 7

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// makeBatch builds the applier's uncompressed v2 batch of count records.
func makeBatch(seq, count int32, valueBytes int) []byte {
	var records []byte
	value := bytes.Repeat([]byte{'v'}, valueBytes)
	for i := range count {
		r := kmsg.NewRecord()
		r.OffsetDelta = i
		r.Key = binary.BigEndian.AppendUint32(nil, uint32(seq+i))
		r.Value = value
		body := r.AppendTo(nil)
		// The length is a varint of what follows. It was 0, so it takes one byte.
		r.Length = int32(len(body) - 1)
		records = r.AppendTo(records)
	}
	now := time.Now().UnixMilli()
	b := kmsg.NewRecordBatch()
	b.Length = int32(batchHeader - batchPrefix + len(records))
	b.PartitionLeaderEpoch = -1
	b.Magic = 2
	b.LastOffsetDelta = count - 1
	b.FirstTimestamp, b.MaxTimestamp = now, now
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = applierPID, 0, seq
	b.NumRecords = count
	b.Records = records
	raw := b.AppendTo(nil)
	seal(raw)
	return raw
}

// appendOf returns the Append for a whole batch. batch may be nil if nothing is sent.
func appendOf(topic string, partition int32, batch []byte) Append {
	a := Append{Topic: topic, Partition: partition}
	if n := copy(a.Head[:], batch); n < len(batch) {
		a.Body = batch[n:]
	}
	return a
}

// seal recomputes the CRC of a batch.
func seal(raw []byte) {
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], castagnoli))
}

// sameBatch compares a batch that was read back with the appended one, except for base
// offset and leader epoch.
func sameBatch(got, want []byte) bool {
	return len(got) == len(want) && bytes.Equal(got[8:12], want[8:12]) && bytes.Equal(got[16:], want[16:])
}

// collector collects the results of appends in the order of the callbacks.
type collector struct {
	ch chan tagged
}

type tagged struct {
	tag int
	Result
}

func newCollector() *collector { return &collector{ch: make(chan tagged, 10000)} }

func (c *collector) done(tag int) func(Result) {
	return func(r Result) { c.ch <- tagged{tag, r} }
}

func (c *collector) next(t *testing.T) tagged {
	t.Helper()
	select {
	case r := <-c.ch:
		return r
	case <-time.After(brokertest.Wait):
		t.Fatal("no result of an append")
		return tagged{}
	}
}

func mustAppend(t *testing.T, s *Session, partition int32, batch []byte) Result {
	t.Helper()
	c := newCollector()
	s.Append(appendOf(brokertest.Topic, partition, batch), c.done(0))
	return c.next(t).Result
}

// nextProduce waits for the next Produce request and returns its partitions
// with the batch sizes.
func nextProduce(t *testing.T, r *brokertest.Relay) map[int32]int {
	t.Helper()
	f := r.NextFrame(t, kmsg.Produce)
	req := kmsg.NewPtrProduceRequest()
	req.Version = int16(binary.BigEndian.Uint16(f[2:]))
	clientID := int(binary.BigEndian.Uint16(f[8:]))
	body := f[10+clientID:]
	if req.IsFlexible() {
		body = body[1:]
	}
	if err := req.ReadFrom(body); err != nil {
		t.Fatal(err)
	}
	if req.Acks != -1 || req.TransactionID != nil {
		t.Fatalf("Produce with acks %d, transactional id %v", req.Acks, req.TransactionID)
	}
	parts := make(map[int32]int)
	for _, tp := range req.Topics {
		for _, p := range tp.Partitions {
			if _, twice := parts[p.Partition]; twice {
				t.Fatalf("two batches for partition %d in one request", p.Partition)
			}
			parts[p.Partition] = len(p.Records)
		}
	}
	return parts
}
