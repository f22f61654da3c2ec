package kafkawire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Batches of every codec are accepted, with sizes around those of blocks and windows.
func TestCheckProduceAccepts(t *testing.T) {
	for _, n := range []int{1, 2, 10, 1000, 4000} {
		for _, c := range codecCases(t, encodeRecords(testRecords(n))) {
			t.Run(fmt.Sprintf("%s/%d", c.name, n), func(t *testing.T) {
				in := buildBatch(c.id, n, c.body)
				before := bytes.Clone(in)
				b, rejection := CheckProduce(in, Limits{NowMs: baseMs, TimestampBeforeMaxMs: 1000, TimestampAfterMaxMs: int64(n), Compacted: true, ProduceVersion: 11})
				if rejection != nil {
					t.Fatal(rejection)
				}
				if !bytes.Equal(b, before) || !bytes.Equal(in, before) {
					t.Error("the batch was changed")
				}
			})
		}
	}
}

// randomRecords returns three records with size random bytes in total.
func randomRecords(size int) []byte {
	rng := rand.NewChaCha8([32]byte{1})
	records := testRecords(3)
	for i := range records {
		records[i].Value = make([]byte, size/3)
		rng.Read(records[i].Value) // never fails
	}
	return encodeRecords(records)
}

// Incompressible batches above the largest blocks and windows are accepted, so that stored
// blocks occur.
func TestCheckProduceAcceptsLarge(t *testing.T) {
	cases := codecCases(t, randomRecords(lz4Largest+1<<10))
	over := randomRecords(maxKeptWindow + 1<<20)
	cases = append(cases, codecCase{"zstd above the window", codecZstd, kgoCompress(t, kgo.ZstdCompression(), over)})
	for _, c := range cases {
		if _, rejection := CheckProduce(buildBatch(c.id, 3, c.body), Limits{}); rejection != nil {
			t.Errorf("%s: %v", c.name, rejection)
		}
	}
}

func put(off int, v any) func(Batch) Batch {
	return func(b Batch) Batch {
		switch v := v.(type) {
		case int8:
			b[off] = byte(v)
		case int16:
			binary.BigEndian.PutUint16(b[off:], uint16(v))
		case int32:
			binary.BigEndian.PutUint32(b[off:], uint32(v))
		case int64:
			binary.BigEndian.PutUint64(b[off:], uint64(v))
		}
		if off >= offAttributes {
			reseal(b)
		}
		return b
	}
}

func TestCheckProduceRefusesHeader(t *testing.T) {
	lim := Limits{MaxBatchBytes: 4096}
	for _, c := range []struct {
		name string
		edit func(Batch) Batch
		code int16
	}{
		{"nil", func(Batch) Batch { return nil }, kerr.InvalidRecord.Code},
		{"empty", func(Batch) Batch { return Batch{} }, kerr.InvalidRecord.Code},
		{"16 bytes", func(b Batch) Batch { return b[:16] }, kerr.InvalidRecord.Code},
		{"cut in the header", func(b Batch) Batch { return b[:60] }, kerr.InvalidRecord.Code},
		{"cut in the records", func(b Batch) Batch { return b[:len(b)-1] }, kerr.InvalidRecord.Code},
		{"two batches", func(b Batch) Batch { return append(b, b...) }, kerr.InvalidRecord.Code},
		{"a byte more", func(b Batch) Batch { return append(b, 0) }, kerr.InvalidRecord.Code},
		{"magic 0", put(offMagic, int8(0)), kerr.InvalidRecord.Code},
		{"magic 1", put(offMagic, int8(1)), kerr.InvalidRecord.Code},
		{"magic 3", put(offMagic, int8(3)), kerr.InvalidRecord.Code},
		{"magic -1", put(offMagic, int8(-1)), kerr.InvalidRecord.Code},
		{"length 0", put(offLength, int32(0)), kerr.CorruptMessage.Code},
		{"length 48", put(offLength, int32(48)), kerr.CorruptMessage.Code},
		{"length negative", put(offLength, int32(math.MinInt32)), kerr.CorruptMessage.Code},
		{"length highest", put(offLength, int32(math.MaxInt32)), kerr.InvalidRecord.Code},
		{"base offset 1", put(offBaseOffset, int64(1)), kerr.InvalidRecord.Code},
		{"base offset -1", put(offBaseOffset, int64(-1)), kerr.InvalidRecord.Code},
		{"too large", func(Batch) Batch { return plainBatch(200) }, kerr.MessageTooLarge.Code},
		{"checksum", put(offCRC, int32(1)), kerr.CorruptMessage.Code},
		{"a flipped bit", func(b Batch) Batch { b[len(b)-1] ^= 1; return b }, kerr.CorruptMessage.Code},
		{"delta against count", put(offLastOffsetDelta, int32(1)), kerr.InvalidRecord.Code},
		{"count against delta", put(offCount, int32(4)), kerr.InvalidRecord.Code},
		{"count 0", func(b Batch) Batch { return put(offCount, int32(0))(put(offLastOffsetDelta, int32(-1))(b)) }, kerr.InvalidRecord.Code},
		{"count negative", put(offCount, int32(-3)), kerr.InvalidRecord.Code},
		{"count highest", func(b Batch) Batch {
			return put(offCount, int32(math.MaxInt32))(put(offLastOffsetDelta, int32(math.MaxInt32-1))(b))
		}, kerr.InvalidRecord.Code},
		{"delta wraps", func(b Batch) Batch {
			return put(offCount, int32(math.MinInt32))(put(offLastOffsetDelta, int32(math.MaxInt32))(b))
		}, kerr.InvalidRecord.Code},
		{"control", put(offAttributes, int16(0x20)), kerr.InvalidRecord.Code},
		{"log append time", put(offAttributes, int16(0x08)), kerr.InvalidRecord.Code}, // not repaired
		{"log append time, none", func(b Batch) Batch { return put(offMaxTimestamp, int64(-1))(put(offAttributes, int16(0x08))(b)) }, kerr.InvalidTimestamp.Code},
		{"transactional", put(offAttributes, int16(0x10)), kerr.TransactionalIDAuthorizationFailed.Code},
		{"delete horizon", put(offAttributes, int16(0x40)), kerr.InvalidRecord.Code},
		{"high attribute", put(offAttributes, int16(math.MinInt16)), kerr.InvalidRecord.Code},
		{"codec 5", put(offAttributes, int16(5)), kerr.UnsupportedCompressionType.Code},
		{"codec 7", put(offAttributes, int16(7)), kerr.UnsupportedCompressionType.Code},
		{"producer without epoch", put(offProducerID, int64(9)), kerr.InvalidRecord.Code},
		{"producer without sequence", func(b Batch) Batch { return put(offProducerEpoch, int16(0))(put(offProducerID, int64(9))(b)) }, kerr.InvalidRecord.Code},
		{"producer without epoch only", func(b Batch) Batch { return put(offBaseSequence, int32(0))(put(offProducerID, int64(9))(b)) }, kerr.InvalidRecord.Code},
		{"max timestamp low", put(offMaxTimestamp, baseMs), kerr.InvalidRecord.Code},
		{"max timestamp high", put(offMaxTimestamp, baseMs+10), kerr.InvalidRecord.Code},
	} {
		t.Run(c.name, func(t *testing.T) {
			b, rejection := CheckProduce(c.edit(plainBatch(3)), lim)
			if rejection == nil {
				t.Fatal("accepted")
			}
			if rejection.Code != c.code || b != nil {
				t.Errorf("got %d (%v), want %d", rejection.Code, rejection, c.code)
			}
			if !errors.Is(rejection, kerr.ErrorForCode(c.code)) {
				t.Errorf("%v is not %v", rejection, kerr.ErrorForCode(c.code))
			}
		})
	}
}

func TestCheckProduceAcceptsProducer(t *testing.T) {
	b := appendWithProducer(nil, plainBatch(3), 1<<40, 0, math.MaxInt32)
	if _, rejection := CheckProduce(b, Limits{}); rejection != nil {
		t.Error(rejection)
	}
}

func TestCheckProduceVersionOfZstd(t *testing.T) {
	body := kgoCompress(t, kgo.ZstdCompression(), encodeRecords(testRecords(1)))
	for version, want := range map[int16]int16{0: 0, 3: 76, 6: 76, 7: 0, 11: 0} {
		_, rejection := CheckProduce(buildBatch(codecZstd, 1, body), Limits{ProduceVersion: version})
		var got int16
		if rejection != nil {
			got = rejection.Code
		}
		if got != want {
			t.Errorf("version %d: got %d, want %d", version, got, want)
		}
	}
}

// raw returns a record assembled by hand: its length and its fields.
func raw(fields ...any) []byte {
	var body []byte
	for _, f := range fields {
		switch f := f.(type) {
		case int:
			body = binary.AppendVarint(body, int64(f))
		case byte:
			body = append(body, f)
		case string:
			body = append(body, f...)
		}
	}
	return append(binary.AppendVarint(nil, int64(len(body))), body...)
}

const attrs = byte(0)

// malformedRecords are bodies of one record that must be refused with INVALID_RECORD, in every
// codec.
var malformedRecords = map[string][]byte{
	"no records":               {},
	"length only":              {0x0c},
	"length 0":                 {0},
	"length negative":          {1, 0, 0, 0, 1, 1, 0},
	"length overruns":          append([]byte{0x0e}, raw(attrs, 0, 0, -1, -1, 0)[1:]...),
	"length is short":          append([]byte{0x0c}, raw(attrs, 0, 0, -1, 1, "v", 0)[1:]...),
	"length highest":           append(binary.AppendVarint(nil, math.MaxInt32), raw(attrs, 0, 0, -1, -1, 0)[1:]...),
	"length beyond 32 bits":    append(binary.AppendVarint(nil, math.MaxInt32+1), raw(attrs, 0, 0, -1, -1, 0)[1:]...),
	"varint of 6 bytes":        {0x8c, 0x80, 0x80, 0x80, 0x80, 0x00, 0, 0, 0, 1, 1, 0},
	"timestamp of 11 bytes":    raw(attrs, "\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80\x00", 0, -1, -1, 0),
	"timestamp over 64 bits":   raw(attrs, "\x80\x80\x80\x80\x80\x80\x80\x80\x80\x02", 0, -1, -1, 0),
	"offset delta 1":           raw(attrs, 0, 1, -1, -1, 0),
	"offset delta -1":          raw(attrs, 0, -1, -1, -1, 0),
	"key length -2":            raw(attrs, 0, 0, -2, -1, 0),
	"key overruns":             raw(attrs, 0, 0, 100, -1, 0),
	"key length highest":       raw(attrs, 0, 0, math.MaxInt32, -1, 0),
	"value length -2":          raw(attrs, 0, 0, -1, -2, 0),
	"value overruns":           raw(attrs, 0, 0, -1, 2, "v", 0),
	"header count -1":          raw(attrs, 0, 0, -1, -1, -1),
	"header count bomb":        raw(attrs, 0, 0, -1, -1, math.MaxInt32),
	"header count off by one":  raw(attrs, 0, 0, -1, -1, 2, 1, "k", -1),
	"header key null":          raw(attrs, 0, 0, -1, -1, 1, -1, -1),
	"header value overruns":    raw(attrs, 0, 0, -1, -1, 1, 1, "k", 5, "v"),
	"bytes inside the record":  raw(attrs, 0, 0, -1, -1, 0, "junk"),
	"bytes after the records":  append(raw(attrs, 0, 0, -1, -1, 0), 0),
	"one record too many":      append(raw(attrs, 0, 0, -1, -1, 0), raw(attrs, 0, 1, -1, -1, 0)...),
	"no header count":          raw(attrs, 0, 0, -1, -1),
	"record ends in the key":   raw(attrs, 0, 0, 4, "key"),
	"unterminated varint tail": {0xff, 0xff},
}

func TestCheckProduceRefusesRecords(t *testing.T) {
	for name, body := range malformedRecords {
		for _, c := range codecCases(t, body) {
			t.Run(name+"/"+c.name, func(t *testing.T) {
				_, rejection := CheckProduce(buildBatch(c.id, 1, c.body), Limits{})
				if rejection == nil || rejection.Code != kerr.InvalidRecord.Code {
					t.Fatalf("got %v, want 87", rejection)
				}
			})
		}
	}
}

// The record that the table above varies is valid.
func TestCheckProduceRecordByHand(t *testing.T) {
	for _, body := range [][]byte{
		raw(attrs, 0, 0, -1, -1, 0),
		raw(attrs, 0, 0, 0, 0, 0),
		raw(byte(0xff), 0, 0, 1, "k", 1, "v", 2, 1, "a", -1, 0, 1, "b"),
	} {
		if _, rejection := CheckProduce(buildBatch(codecNone, 1, body), Limits{}); rejection != nil {
			t.Errorf("%x: %v", body, rejection)
		}
	}
}

func TestCheckProduceCompacted(t *testing.T) {
	records := testRecords(4)
	records[1].Key, records[3].Key = nil, nil
	b := buildBatch(codecNone, 4, encodeRecords(records))
	if _, rejection := CheckProduce(b, Limits{}); rejection != nil {
		t.Errorf("not compacted: %v", rejection)
	}
	_, rejection := CheckProduce(b, Limits{Compacted: true})
	if rejection == nil || rejection.Code != kerr.InvalidRecord.Code || !slices.Equal(badIndexes(rejection), []int32{1, 3}) {
		t.Errorf("compacted: got %+v, want 87 at records 1 and 3", rejection)
	}
	records[1].Key, records[3].Key = []byte{}, []byte{} // empty is not null
	if _, rejection := CheckProduce(buildBatch(codecNone, 4, encodeRecords(records)), Limits{Compacted: true}); rejection != nil {
		t.Errorf("empty key: %v", rejection)
	}
}

// badIndexes returns the indexes of the records that a rejection names.
func badIndexes(r *Rejection) (out []int32) {
	for _, bad := range r.Records {
		out = append(out, bad.Index)
	}
	return out
}

// A record with a missing key and a wrong timestamp is named once, and the code is that of
// the first bad record.
func TestCheckProduceNamesEveryBadRecord(t *testing.T) {
	records := make([]kmsg.Record, 5)
	for i := range records {
		records[i] = kmsg.Record{OffsetDelta: int32(i), Key: []byte("k")}
	}
	records[1].TimestampDelta64, records[1].Key = -5000, nil
	records[2].TimestampDelta64 = -5000
	records[4].Key = nil
	b := put(offMaxTimestamp, baseMs)(put(offBaseTimestamp, baseMs)(buildBatch(codecNone, len(records), encodeRecords(records))))
	_, rejection := CheckProduce(b, Limits{Compacted: true, NowMs: baseMs, TimestampBeforeMaxMs: 1000})
	if rejection == nil || rejection.Code != kerr.InvalidRecord.Code || !slices.Equal(badIndexes(rejection), []int32{1, 2, 4}) {
		t.Errorf("got %+v, want 87 at records 1, 2 and 4", rejection)
	}
}

// stamped returns a batch with these timestamps.
func stamped(base int64, ts ...int64) Batch {
	records := make([]kmsg.Record, len(ts))
	newest := int64(-1)
	for i := range ts {
		records[i] = kmsg.Record{OffsetDelta: int32(i), TimestampDelta64: ts[i] - base}
		newest = max(newest, ts[i])
	}
	b := buildBatch(codecNone, len(ts), encodeRecords(records))
	return put(offMaxTimestamp, newest)(put(offBaseTimestamp, base)(b))
}

func TestCheckProduceTimestamps(t *testing.T) {
	lim := Limits{NowMs: baseMs, TimestampBeforeMaxMs: 1000, TimestampAfterMaxMs: 500}
	for _, c := range []struct {
		name  string
		batch Batch
		lim   Limits
		code  int16
		index int32
	}{
		{"now", stamped(baseMs, baseMs), lim, 0, -1},
		{"at both limits", stamped(baseMs, baseMs-1000, baseMs+500), lim, 0, -1},
		{"too old", stamped(baseMs, baseMs, baseMs-1001), lim, 32, 1},
		{"too new", stamped(baseMs, baseMs, baseMs, baseMs+501), lim, 32, 2},
		{"none", stamped(-1, -1, -1), lim, 0, -1},
		{"none beside one", stamped(-1, -1, baseMs), lim, 0, -1},
		{"below none", stamped(0, 0, -2), Limits{}, 0, -1},
		{"lowest", stamped(0, math.MinInt64), Limits{}, 0, -1},
		{"lowest with limits", stamped(0, math.MinInt64), lim, 32, 0},
		{"lowest with the widest limit", stamped(0, math.MinInt64), Limits{TimestampBeforeMaxMs: math.MaxInt64}, 32, 0},
		{"highest without limits", stamped(0, math.MaxInt64), Limits{}, 0, -1},
		{"highest with limits", stamped(0, math.MaxInt64), lim, 32, 0},
		{"delta overflows", put(offMaxTimestamp, int64(-1))(put(offBaseTimestamp, int64(math.MaxInt64))(stamped(0, 1))), Limits{}, 0, -1},
		{"negative delta", stamped(baseMs, baseMs-1, baseMs-2), Limits{}, 0, -1},
	} {
		_, rejection := CheckProduce(c.batch, c.lim)
		if rejection == nil {
			rejection = &Rejection{}
		}
		if bad := append(badIndexes(rejection), -1); rejection.Code != c.code || bad[0] != c.index {
			t.Errorf("%s: got %+v, want code %d at %d", c.name, rejection, c.code, c.index)
		}
	}
}

func TestCheckProduceRepairsMaxTimestamp(t *testing.T) {
	for _, wrong := range []int64{-1, 0, baseMs, baseMs + 1000, math.MinInt64} {
		in := put(offMaxTimestamp, wrong)(plainBatch(3))
		b, rejection := CheckProduce(in, Limits{Repair: true})
		if rejection != nil {
			t.Fatalf("%d: %v", wrong, rejection)
		}
		if !bytes.Equal(b, plainBatch(3)) {
			t.Errorf("%d: max timestamp %d, checksum ok %t", wrong, b.MaxTimestamp(), b.ChecksumOK())
		}
	}
}
