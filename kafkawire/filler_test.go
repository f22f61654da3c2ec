package kafkawire

import (
	"bytes"
	"encoding/binary"
	"math"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const testApplier = fillerMinProducer + 7

// Fillers of every size around changes of the layout are decompressed by another decoder,
// and have the expected records.
func TestFillersHaveTheirRecords(t *testing.T) {
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	defer dec.Close()
	sizes := []int{1, 2, minCompressedFiller - 1, minCompressedFiller, 63, 64, 65, 127, 128, 129, 130, 255, 4096, 4224, 4225, 8190, 8191, 8192, 8193,
		8255, 8256, 8257, 8258, 12345, 16383, 16384, 16385, 16386, 20479, 20480, 20481, 24576, 24577, 40_000, MaxFillerCount}
	for _, n := range sizes {
		raw := AppendFiller(nil, int32(n), testApplier, 3, 77)
		b, rest, err := ParseBatch(raw)
		if err != nil || len(rest) > 0 {
			t.Fatalf("%d records: %v, %d bytes left", n, err, len(rest))
		}
		if !b.ChecksumOK() || int(b.Count()) != n || int(b.LastOffsetDelta()) != n-1 || b.BaseOffset() != 0 ||
			b.ProducerID() != testApplier || b.ProducerEpoch() != 3 || b.BaseSequence() != 77 {
			t.Fatalf("%d records: header is not what was asked for", n)
		}
		body := []byte(b[BatchHeaderLen:])
		if b.Codec() == codecZstd {
			if body, err = dec.DecodeAll(body, nil); err != nil {
				t.Fatalf("%d records: %v", n, err)
			}
		}
		if !bytes.Equal(body, fillerShape{count: n, baseTimestampMs: fillerTimestampMs}.records()) {
			t.Fatalf("%d records: the frame holds something else", n)
		}
		if !b.IsFiller() {
			t.Errorf("%d records: not known for a filler", n)
		}
		if n > farRecords+1 { // the body was compared before
			continue
		}
		next := int32(0)
		if err := VisitRecords(b, 1<<30, func(r Record) bool {
			if r.OffsetDelta != next || r.TimestampMs != 1 || string(r.Key) != fillerKey || r.Value != nil {
				t.Fatalf("%d records: record %d is %+v", n, next, r)
			}
			next++
			return true
		}); err != nil || int(next) != n {
			t.Fatalf("%d records: %d read, %v", n, next, err)
		}
	}
	if size := len(AppendFiller(nil, MaxFillerCount, testApplier, 0, 0)); size > 24<<10 {
		t.Errorf("a full filler takes %d bytes", size)
	}
	for _, n := range []int32{0, -1, MaxFillerCount + 1} {
		if got := AppendFiller(nil, n, testApplier, 0, 0); got != nil {
			t.Errorf("a filler of %d records was made", n)
		}
	}
}

// fillerLike returns a batch of one record that differs from a filler only in what edit
// changes.
func fillerLike(producer, timestamp int64, key string, value []byte) Batch {
	r := kmsg.Record{Key: []byte(key), Value: value}
	b := buildBatch(codecNone, 1, encodeRecords([]kmsg.Record{r}))
	binary.BigEndian.PutUint64(b[offBaseTimestamp:], uint64(timestamp))
	binary.BigEndian.PutUint64(b[offMaxTimestamp:], uint64(timestamp))
	binary.BigEndian.PutUint64(b[offProducerID:], uint64(producer))
	if producer >= 0 {
		binary.BigEndian.PutUint16(b[offProducerEpoch:], 0)
		binary.BigEndian.PutUint32(b[offBaseSequence:], 0)
	}
	return reseal(b)
}

func TestIsFiller(t *testing.T) {
	for _, c := range []struct {
		name  string
		batch Batch
		want  bool
	}{
		{"a filler's record", fillerLike(testApplier, 1, fillerKey, nil), true},
		{"of a client", fillerLike(42, 1, fillerKey, nil), false},
		{"of another time", fillerLike(testApplier, 2, fillerKey, nil), false},
		{"of another key", fillerLike(testApplier, 1, fillerKey+"s", nil), false},
		{"with a value", fillerLike(testApplier, 1, fillerKey, []byte{}), false},
		{"a plain batch", plainBatch(3), false},
		{"emptied", Batch(AppendEmptied(nil, fillerLike(testApplier, 1, fillerKey, nil))), false},
	} {
		if got := c.batch.IsFiller(); got != c.want {
			t.Errorf("%s: IsFiller %v, want %v", c.name, got, c.want)
		}
	}
}

// As Kafka 4.3.1's cleaner left it: only the newest tombstone, the delete horizon as the
// base timestamp, and the rest of the header unchanged.
func TestCleanedFillersAreRecognised(t *testing.T) {
	const horizon = int64(1_795_482_063_404)
	record := []byte{0}
	record = binary.AppendVarint(record, 1-horizon)
	record = binary.AppendVarint(record, 19999)
	record = binary.AppendVarint(record, int64(len(fillerKey)))
	record = append(append(record, fillerKey...), 1, 0)
	b := buildBatch(0x40, 1, append(binary.AppendVarint(nil, int64(len(record))), record...))
	binary.BigEndian.PutUint32(b[offLastOffsetDelta:], 19999)
	binary.BigEndian.PutUint64(b[offBaseTimestamp:], uint64(horizon))
	binary.BigEndian.PutUint64(b[offMaxTimestamp:], 1)
	binary.BigEndian.PutUint64(b[offProducerID:], uint64(testApplier))
	if !reseal(b).IsFiller() {
		t.Error("not known for a filler")
	}
}

func TestClientsCannotWriteFillers(t *testing.T) {
	for _, c := range []struct {
		name      string
		timestamp int64
		key       string
		value     []byte
		refused   bool
	}{
		{"key and timestamp", 1, fillerKey, nil, true},
		{"with a value, which compaction might take", 1, fillerKey, []byte("v"), true},
		{"another timestamp", 2, fillerKey, nil, false},
		{"no timestamp", -1, fillerKey, nil, false},
		{"another key", 1, "lockstep.fillet", nil, false},
		{"a longer key", 1, fillerKey + "x", nil, false},
		{"no key", 1, "", nil, false},
	} {
		for _, first := range []bool{true, false} {
			r := kmsg.Record{Key: []byte(c.key), Value: c.value}
			other := kmsg.Record{Key: []byte("k"), TimestampDelta64: 5}
			all := []kmsg.Record{r, other}
			if !first {
				all = []kmsg.Record{other, r}
			}
			all[1].OffsetDelta = 1
			b := buildBatch(codecNone, 2, encodeRecords(all))
			binary.BigEndian.PutUint64(b[offBaseTimestamp:], uint64(c.timestamp))
			binary.BigEndian.PutUint64(b[offMaxTimestamp:], uint64(c.timestamp+5))
			_, rejection := CheckProduce(reseal(b), Limits{})
			if (rejection != nil) != c.refused {
				t.Errorf("%s, first %v: %v, want refused %v", c.name, first, rejection, c.refused)
			}
			if rejection != nil && rejection.Code != kerr.InvalidRecord.Code {
				t.Errorf("%s: %v", c.name, rejection)
			}
		}
	}
}

func at(base int64, b []byte) []byte {
	b = bytes.Clone(b)
	binary.BigEndian.PutUint64(b, uint64(base))
	return b
}

// A batch that is made of some records of a batch with the leader's timestamps has the same
// timestamp type for consumers.
func TestAppendBatchKeepsTheTimestampType(t *testing.T) {
	for _, stamped := range []bool{false, true} {
		lim := Limits{}
		if stamped {
			lim.AppendTimeMs = baseMs + 77
		}
		b, rejection := CheckProduce(plainBatch(3), lim)
		if rejection != nil {
			t.Fatal(rejection)
		}
		var records []Record
		if err := VisitRecords(b, 1<<30, func(r Record) bool { records = append(records, r); return true }); err != nil {
			t.Fatal(err)
		}
		again, err := AppendBatch(nil, codecGzip, records[1:], testApplier, 4, 99)
		if err != nil {
			t.Fatal(err)
		}
		ShowAppendTime(again)
		if Batch(again).TimestampTypeAppend() != stamped || Batch(again).Codec() != codecGzip {
			t.Errorf("stamped by the leader: %t; shown with attributes %#x", stamped, Batch(again).Attributes())
		}
	}
}

func TestVisitedRecordsMakeAnEqualBatch(t *testing.T) {
	all := testRecords(40)
	all[7].Value, all[8].Key, all[9].Headers = nil, nil, nil
	all[11].Value = bytes.Repeat([]byte("long "), 20_000) // longer than a window
	for _, c := range codecCases(t, encodeRecords(all)) {
		b := buildBatch(c.id, len(all), c.body)
		var got []Record
		if err := VisitRecords(b, 1<<30, func(r Record) bool { got = append(got, r); return true }); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		for i, r := range got {
			if want := all[i]; r.OffsetDelta != want.OffsetDelta || r.TimestampMs != baseMs+want.TimestampDelta64 ||
				!bytes.Equal(r.Key, want.Key) || !bytes.Equal(r.Value, want.Value) || (r.Value == nil) != (want.Value == nil) || (r.Key == nil) != (want.Key == nil) {
				t.Fatalf("%s: record %d is %+v", c.name, i, r)
			}
		}
		again, err := AppendBatch(nil, b.Codec(), got[5:30], testApplier, 4, 99)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		made, rejection := CheckProduce(again, Limits{})
		if rejection != nil {
			t.Fatalf("%s: %v", c.name, rejection)
		}
		if made.Codec() != b.Codec() || made.ProducerEpoch() != 4 || made.BaseSequence() != 99 || made.MaxTimestamp() != baseMs+29 {
			t.Errorf("%s: header is not what was asked for", c.name)
		}
		i := 5
		if err := VisitRecords(made, 1<<30, func(r Record) bool {
			if int(r.OffsetDelta) != i-5 || r.TimestampMs != got[i].TimestampMs || !bytes.Equal(r.Payload, got[i].Payload) {
				t.Fatalf("%s: record %d became %+v", c.name, i, r)
			}
			i++
			return true
		}); err != nil || i != 30 {
			t.Fatalf("%s: read up to %d: %v", c.name, i, err)
		}
		if b.Codec() != codecNone {
			if err := VisitRecords(b, 1000, func(Record) bool { return true }); err == nil {
				t.Errorf("%s: more was read than the bound allows", c.name)
			}
		}
	}
}

func FuzzVisitRecords(f *testing.F) {
	f.Add([]byte(plainBatch(3)))
	f.Add(AppendFiller(nil, 3, testApplier, 0, 0))
	f.Add(AppendFiller(nil, 300, testApplier, 0, 0))
	for _, c := range codecCases(f, encodeRecords(testRecords(3))) {
		f.Add([]byte(buildBatch(c.id, 3, c.body)))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		b, _, err := ParseBatch(raw)
		if err != nil {
			return
		}
		last, total := int32(-1), 0
		err = VisitRecords(b, 1<<20, func(r Record) bool {
			if r.OffsetDelta <= last || r.OffsetDelta > b.LastOffsetDelta() {
				t.Fatalf("record %d after %d", r.OffsetDelta, last)
			}
			last = r.OffsetDelta
			total += len(r.Payload)
			return true
		})
		if err == nil && total > 1<<20+len(raw) {
			t.Fatalf("%d bytes read", total)
		}
		if shown, _ := WithoutFillers(bytes.Clone(raw), LogEnd{Offset: math.MaxInt64}); HasHidden(shown) && b.Offsets().End < math.MaxInt64 && len(b) == len(raw) {
			t.Fatal("a filler is left")
		}
	})
}
