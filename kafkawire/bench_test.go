package kafkawire

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// benchBatches are batches of 64 records of 1 KiB, half of it compressible.
func benchBatches(b *testing.B) map[string]Batch {
	rng := rand.New(rand.NewPCG(19, 20))
	records := make([]kmsg.Record, 64)
	for i := range records {
		value := bytes.Repeat([]byte("compress"), 64)
		for range 512 {
			value = append(value, byte(rng.Uint32()))
		}
		records[i] = kmsg.Record{OffsetDelta: int32(i), TimestampDelta64: int64(i), Key: fmt.Append(nil, i), Value: value}
	}
	batches := map[string]Batch{}
	for _, c := range codecCases(b, encodeRecords(records)) {
		batches[c.name] = buildBatch(c.id, len(records), c.body)
	}
	return batches
}

func BenchmarkCheckProduce(b *testing.B) {
	for name, batch := range benchBatches(b) {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(64 << 10)
			b.ReportAllocs()
			for b.Loop() {
				if _, rejection := CheckProduce(batch, Limits{NowMs: baseMs, TimestampAfterMaxMs: 1000}); rejection != nil {
					b.Fatal(rejection)
				}
			}
		})
	}
}

// BenchmarkStored measures the cost of storing uncompressed batches as a topic asks:
// unchanged, in another codec, or with the leader's timestamps.
func BenchmarkStored(b *testing.B) {
	batch := benchBatches(b)["none"]
	for _, c := range []struct {
		name string
		lim  Limits
	}{
		{"as sent", Limits{}},
		{"its own codec", Limits{Compression: Compression{Set: true}}},
		{"lz4", Limits{Compression: Compression{Set: true, Codec: codecLZ4, Level: DefaultLevel}}},
		{"zstd", Limits{Compression: Compression{Set: true, Codec: codecZstd, Level: DefaultLevel}}},
		{"stamped", Limits{AppendTimeMs: baseMs}},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.SetBytes(int64(len(batch)))
			b.ReportAllocs()
			for b.Loop() {
				if _, rejection := CheckProduce(batch, c.lim); rejection != nil {
					b.Fatal(rejection)
				}
			}
		})
	}
}

func BenchmarkCheckProduceSmallRecords(b *testing.B) {
	batch := plainBatch(1000)
	b.SetBytes(int64(len(batch)))
	for b.Loop() {
		if _, rejection := CheckProduce(batch, Limits{}); rejection != nil {
			b.Fatal(rejection)
		}
	}
}

func BenchmarkStamp(b *testing.B) {
	batch := benchBatches(b)["none"]
	dst := make([]byte, 0, len(batch))
	b.SetBytes(int64(len(batch)))
	for b.Loop() {
		dst = appendWithProducer(dst[:0], batch, 1<<40, 0, 7)
	}
}

func BenchmarkParseProduce(b *testing.B) {
	req := kmsg.NewPtrProduceRequest()
	req.Version = 9
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, 64<<10)}}}}
	body := req.AppendTo(nil)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := ParseRequest(RequestHeader{Key: 0, Version: 9}, body); err != nil {
			b.Fatal(err)
		}
	}
}
