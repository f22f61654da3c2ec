package kafkawire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// As in Kafka max.message.bytes limits the batch as sent and as stored. The reserved memory
// is that of the result.
func TestLimitAppliesToTheStoredBatch(t *testing.T) {
	plain := plainBatch(1000)
	small, rejection := CheckProduce(plain, Limits{Compression: Compression{Set: true, Codec: codecZstd, Level: DefaultLevel}})
	if rejection != nil {
		t.Fatal(rejection)
	}
	held := int64(0)
	lim := Limits{MaxBatchBytes: len(plain) - 1, Compression: Compression{Set: true}, Reserve: func(n int64) error { held = n; return nil }}
	if _, rejection := CheckProduce(small, lim); rejection == nil || rejection.Code != kerr.MessageTooLarge.Code || held != 0 {
		t.Errorf("one byte too many: %v, %d bytes held", rejection, held)
	}
	lim.MaxBatchBytes++
	if b, rejection := CheckProduce(small, lim); rejection != nil || !bytes.Equal(b, plain) || held != int64(len(plain)) {
		t.Errorf("at the limit: %v, %d bytes held", rejection, held)
	}
	lim.Compression.Codec, lim.MaxBatchBytes = codecZstd, len(plain)-1
	if _, rejection := CheckProduce(plain, lim); rejection == nil || rejection.Code != kerr.MessageTooLarge.Code {
		t.Errorf("too large as sent: %v", rejection)
	}
}

// The memory reserved for a rewritten batch is what it takes, whether it grew or shrank,
// with little unused capacity.
func TestRewrittenBatchMatchesItsReservation(t *testing.T) {
	random, same := buildBatch(codecNone, 3, randomRecords(1<<20)), plainBatch(20_000)
	shrunk, rejection := CheckProduce(same, Limits{Compression: Compression{Set: true, Codec: codecZstd, Level: DefaultLevel}})
	if rejection != nil {
		t.Fatal(rejection)
	}
	for name, sent := range map[string]Batch{"random": random, "same": same, "shrunk": shrunk} {
		for codec := range int8(5) {
			held := int64(-1)
			lim := Limits{MaxBatchBytes: 4 << 20, Compression: Compression{Set: true, Codec: codec, Level: DefaultLevel}, Reserve: func(n int64) error { held = n; return nil }}
			b, rejection := CheckProduce(sent, lim)
			if rejection != nil {
				t.Fatalf("%s as %s: %v", name, codecName(codec), rejection)
			}
			if held < 0 || codec == sent.Codec() {
				continue // it was not rewritten
			}
			if room := int64(cap(b)); room > held+held/4+1024 {
				t.Errorf("%s as %s: %d bytes are held, the batch takes %d", name, codecName(codec), held, room)
			}
		}
	}
}

// The reservation covers the compressor's memory, which may be many times the batch.
func TestRewriteReservesTheCompressorsMemory(t *testing.T) {
	src := randomRecords(1 << 20)
	for _, to := range []Compression{
		{true, codecGzip, 9}, {true, codecSnappy, DefaultLevel}, {true, codecLZ4, DefaultLevel}, {true, codecLZ4, 17},
		{true, codecZstd, 1}, {true, codecZstd, DefaultLevel}, {true, codecZstd, 7}, {true, codecZstd, 22},
	} {
		most := int64(0)
		lim := Limits{MaxBatchBytes: 2 << 20, Compression: to, Reserve: func(n int64) error { most = max(most, n); return nil }}
		if _, rejection := CheckProduce(buildBatch(codecNone, 3, src), lim); rejection != nil {
			t.Fatalf("%+v: %v", to, rejection)
		}
		measured := src
		if to.Codec == codecLZ4 {
			// Each block takes its tables from a sync.Pool, which the race detector empties at random.
			// Many blocks would count them many times.
			measured = src[:128<<10]
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		w, err := newDeflater(deflaterKey{to.Codec, writerLevel(to.Codec, to.Level)})
		if err != nil {
			t.Fatal(err)
		}
		w.Reset(io.Discard)
		_, err = w.Write(measured)
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		if took := int64(after.TotalAlloc - before.TotalAlloc); took > most-2<<20 {
			t.Errorf("%+v: the compressor took %d bytes, held were %d", to, took, most)
		}
	}
}

// turnWriter counts the writes after unlockedInflate bytes without largeBatchLock.
type turnWriter struct{ bytes, late, free int }

func (w *turnWriter) Write(p []byte) (int, error) {
	w.bytes += len(p)
	if w.bytes > unlockedInflate {
		w.late++
		if largeBatchLock.TryLock() {
			largeBatchLock.Unlock()
			w.free++
		}
	}
	return len(p), nil
}

func (w *turnWriter) Close() error { return nil }

// Compressing what a small batch decompresses to takes longer than decompressing it. It too
// must delay only other large batches.
func TestLargeRewritesTakeTheLock(t *testing.T) {
	record := testRecords(1)
	record[0].Value = make([]byte, unlockedInflate+(1<<20))
	b := buildBatch(codecGzip, 1, kgoCompress(t, kgo.GzipCompression(), encodeRecords(record)))
	w := new(turnWriter)
	if _, rejection := checkRecords(b, &Limits{}, &rewrite{records: w}); rejection != nil {
		t.Fatal(rejection)
	}
	if w.late == 0 || w.free > 0 {
		t.Errorf("%d of %d writes were out of turn", w.free, w.late)
	}
}

// FuzzRewrite checks that a rewritten batch passes the checks and has the same keys, values
// and headers, in order.
func FuzzRewrite(f *testing.F) {
	for i, c := range codecCases(f, encodeRecords(testRecords(3))) {
		f.Add([]byte(buildBatch(c.id, 3, c.body)), int8(i%5), int64(i%2)*baseMs)
	}
	for _, body := range malformedRecords {
		f.Add([]byte(buildBatch(codecNone, 1, body)), int8(codecNone), baseMs)
	}
	f.Fuzz(func(t *testing.T, in []byte, codec int8, now int64) {
		if codec < codecNone || codec > codecZstd {
			return
		}
		if len(in) >= BatchHeaderLen {
			reseal(in)
			binary.BigEndian.PutUint32(in[offLength:], uint32(len(in)-batchPrefixLen))
		}
		lim := Limits{MaxBatchBytes: 1 << 20, MaxDecompressedBytes: 1 << 20, Repair: true,
			AppendTimeMs: now, Compression: Compression{Set: true, Codec: codec, Level: DefaultLevel}}
		sent := bytes.Clone(in)
		b, rejection := CheckProduce(in, lim)
		if rejection != nil {
			return
		}
		if b.Codec() != codec || !b.ChecksumOK() {
			t.Fatalf("codec %d, asked for %d; checksum right: %t", b.Codec(), codec, b.ChecksumOK())
		}
		again, rejection := CheckProduce(bytes.Clone(b), Limits{MaxDecompressedBytes: 2 << 20, Repair: true})
		if rejection != nil || !bytes.Equal(again[BatchHeaderLen:], b[BatchHeaderLen:]) {
			t.Fatalf("not to be stored as it is: %v", rejection)
		}
		if got, want := payloads(b), payloads(sent); want != nil && !bytes.Equal(got, want) {
			t.Errorf("payloads %x, were %x", got, want)
		}
	})
}

// payloads returns the records' payloads, nil if the records are not in order.
func payloads(b Batch) []byte {
	out := []byte{}
	if VisitRecords(b, 2<<20, func(r Record) bool { out = append(out, r.Payload...); return true }) != nil {
		return nil
	}
	return out
}
