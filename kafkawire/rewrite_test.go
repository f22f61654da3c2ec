package kafkawire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// readBack decompresses and decodes a batch with franz-go's code only.
func readBack(t testing.TB, b Batch) (head kmsg.RecordBatch, records []kmsg.Record) {
	t.Helper()
	if err := head.ReadFrom(b); err != nil {
		t.Fatal(err)
	}
	if int(head.Length) != len(b)-batchPrefixLen || !b.ChecksumOK() {
		t.Fatalf("length %d of %d bytes, checksum right: %t", head.Length, len(b), b.ChecksumOK())
	}
	body, err := kgo.DefaultDecompressor().Decompress(head.Records, kgo.CompressionCodecType(head.Attributes&attrCodecMask))
	if err != nil {
		t.Fatal(err)
	}
	for len(body) > 0 {
		length, n := binary.Varint(body)
		var r kmsg.Record
		if err := r.ReadFrom(body[:n+int(length)]); err != nil {
			t.Fatal(err)
		}
		records, body = append(records, r), body[n+int(length):]
	}
	return head, records
}

// Batches of every client's form are converted to every codec and level of a topic.
func TestStoredInTheTopicsCodec(t *testing.T) {
	if testing.Short() {
		t.Skip("long: compresses with every codec")
	}

	for _, n := range []int{1, 1000} {
		src := encodeRecords(testRecords(n))
		_, want := readBack(t, buildBatch(codecNone, n, src))
		for _, c := range codecCases(t, src) {
			sent := appendWithProducer(nil, buildBatch(c.id, n, c.body), 77, 3, 12)
			for _, to := range []Compression{
				{true, codecNone, DefaultLevel}, {true, codecSnappy, DefaultLevel},
				{true, codecGzip, DefaultLevel}, {true, codecGzip, 1}, {true, codecGzip, 9},
				{true, codecLZ4, DefaultLevel}, {true, codecLZ4, 1}, {true, codecLZ4, 9}, {true, codecLZ4, 17},
				{true, codecZstd, DefaultLevel}, {true, codecZstd, -131072}, {true, codecZstd, 22},
			} {
				before := bytes.Clone(sent)
				b, rejection := CheckProduce(sent, Limits{Compression: to})
				if rejection != nil {
					t.Fatalf("%d records, %s to %+v: %v", n, c.name, to, rejection)
				}
				if !bytes.Equal(sent, before) {
					t.Error("the batch was changed where it stood")
				}
				if same := c.id == int16(to.Codec); same != (&b[0] == &sent[0]) {
					t.Errorf("%s to %+v: written anew: %t", c.name, to, !same)
				}
				head, got := readBack(t, b)
				if b.Codec() != to.Codec || head.ProducerID != 77 || head.ProducerEpoch != 3 || head.FirstSequence != 12 || int(head.NumRecords) != n {
					t.Errorf("%s to %+v: header %+v", c.name, to, head)
				}
				if fmt.Sprint(got) != fmt.Sprint(want) {
					t.Errorf("%s to %+v: other records", c.name, to)
				}
				if _, rejection := CheckProduce(b, Limits{}); rejection != nil {
					t.Errorf("%s to %+v: %v", c.name, to, rejection)
				}
			}
		}
	}
}

// Every record gets the leader's timestamp, and the limits for producers' timestamps do not
// apply.
func TestStampedByTheLeader(t *testing.T) {
	const now = baseMs + 123_456
	lim := Limits{AppendTimeMs: now, NowMs: now, TimestampBeforeMaxMs: 1, TimestampAfterMaxMs: 1}
	for _, n := range []int{1, 300} {
		for _, c := range codecCases(t, encodeRecords(testRecords(n))) {
			b, rejection := CheckProduce(buildBatch(c.id, n, c.body), lim)
			if rejection != nil {
				t.Fatalf("%s: %v", c.name, rejection)
			}
			if b.Codec() != int8(c.id) || b.MaxTimestamp() != now || b.BaseTimestamp() != now || b.TimestampTypeAppend() {
				t.Errorf("%s: attributes %#x, times %d and %d", c.name, b.Attributes(), b.BaseTimestamp(), b.MaxTimestamp())
			}
			if _, records := readBack(t, b); len(records) != n || records[n-1].TimestampDelta64 != 0 || int(records[n-1].OffsetDelta) != n-1 {
				t.Errorf("%s: %d records, the last %+v", c.name, len(records), records[len(records)-1])
			}
			shown := bytes.Clone(b)
			ShowAppendTime(shown)
			if !Batch(shown).ChecksumOK() || !Batch(shown).TimestampTypeAppend() || Batch(shown).Attributes()&^0xf != 0 {
				t.Errorf("%s: shown with attributes %#x, checksum right: %t", c.name, Batch(shown).Attributes(), Batch(shown).ChecksumOK())
			}
		}
	}
	if _, rejection := CheckProduce(put(offAttributes, int16(attrLogAppendTime))(plainBatch(1)), lim); rejection == nil || rejection.Code != kerr.InvalidTimestamp.Code {
		t.Errorf("stamped by the client: %v", rejection)
	}
}

// A client that copies batches sends the timestamp type of brokers. Its records are
// accepted with their own timestamps.
func TestTimestampTypeOfTheClient(t *testing.T) {
	src := encodeRecords(testRecords(3))
	for _, c := range codecCases(t, src) {
		for _, to := range []Compression{{}, {true, codecGzip, DefaultLevel}} {
			want, rejection := CheckProduce(buildBatch(c.id, 3, c.body), Limits{Compression: to})
			if rejection != nil {
				t.Fatal(rejection)
			}
			sent := put(offMaxTimestamp, baseMs+5000)(put(offAttributes, c.id|attrLogAppendTime)(buildBatch(c.id, 3, c.body)))
			got, rejection := CheckProduce(sent, Limits{Compression: to, Repair: true})
			if rejection != nil || !bytes.Equal(got, want) {
				t.Errorf("%s to %+v: %v; the batch is as from any client: %t", c.name, to, rejection, bytes.Equal(got, want))
			}
		}
	}
}

// A batch with a broker's timestamp is converted so that other brokers, which have the
// producers' timestamps, store it unchanged: its highest timestamp is that of its records.
// Consumers see the broker's timestamp and type.
func TestBrokersOwnTimes(t *testing.T) {
	const stamped = baseMs + 123_456
	for _, c := range codecCases(t, encodeRecords(testRecords(300))) {
		b := put(offMaxTimestamp, stamped)(put(offAttributes, c.id|attrLogAppendTime)(buildBatch(c.id, 300, c.body)))
		length := len(b)
		if !MarkAppendTime(b) || len(b) != length || b.Codec() != int8(c.id) || b.TimestampTypeAppend() {
			t.Fatalf("%s: attributes %#x, %d bytes, were %d", c.name, b.Attributes(), len(b), length)
		}
		head, records := readBack(t, b)
		newest := int64(0)
		for _, r := range records {
			newest = max(newest, head.FirstTimestamp+r.TimestampDelta64)
		}
		if newest != stamped || b.MaxTimestamp() != stamped {
			t.Errorf("%s: the newest record has %d, the header %d, want %d", c.name, newest, b.MaxTimestamp(), stamped)
		}
		if err := VisitRecords(b, 1<<30, func(r Record) bool {
			if r.TimestampMs != stamped || !r.LogAppendTime {
				t.Fatalf("%s: a record has the time %d", c.name, r.TimestampMs)
			}
			return true
		}); err != nil {
			t.Fatal(err)
		}
		ShowAppendTime(b)
		if !b.TimestampTypeAppend() || b.MaxTimestamp() != stamped || !b.ChecksumOK() {
			t.Errorf("%s: shown with attributes %#x, checksum right: %t", c.name, b.Attributes(), b.ChecksumOK())
		}
	}
	cut := put(offMaxTimestamp, stamped)(put(offAttributes, int16(attrLogAppendTime))(buildBatch(codecNone, 3, encodeRecords(testRecords(2)))))
	ages := buildBatch(codecNone, 2, slices.Concat(raw(attrs, math.MinInt64+5, 0, -1, -1, 0), raw(attrs, math.MaxInt64-baseMs, 1, -1, -1, 0)))
	for name, b := range map[string]Batch{"a record fewer": cut, "no time": put(offMaxTimestamp, int64(-1))(stampedAs(t, 1)),
		"times further apart than there are": put(offMaxTimestamp, stamped)(put(offAttributes, int16(attrLogAppendTime))(ages))} {
		if before := bytes.Clone(b); MarkAppendTime(b) || !bytes.Equal(b, before) {
			t.Errorf("%s: marked, or changed", name)
		}
	}
}

// stampedAs returns a batch of n records with a broker's timestamp.
func stampedAs(t *testing.T, n int) Batch {
	t.Helper()
	return put(offMaxTimestamp, baseMs+5000)(put(offAttributes, int16(attrLogAppendTime))(plainBatch(n)))
}

// stampedBatch returns a batch with the leader's timestamps, as brokers store it.
func stampedBatch(t testing.TB) Batch {
	t.Helper()
	b, rejection := CheckProduce(plainBatch(1), Limits{AppendTimeMs: baseMs})
	if rejection != nil {
		t.Fatal(rejection)
	}
	return b
}

// Consumers see the timestamp type that Kafka would have stored.
func TestWalkShowsAppendTime(t *testing.T) {
	for version := int16(fetchMin); version <= LastFetchByName; version++ {
		body := plainFetchResponse(version, "t", append(stampedBatch(t), plainBatch(2)...)).AppendTo(nil)
		_, err := WalkFetchResponse(version, body, func(p *FetchResponsePartition) {
			first, rest, err := ParseBatch(p.Records)
			if err != nil || !first.TimestampTypeAppend() || !first.ChecksumOK() || !bytes.Equal(rest[offMagic:], plainBatch(2)[offMagic:]) {
				t.Errorf("v%d: attributes %#x, %v", version, first.Attributes(), err)
			}
		})
		if err != nil {
			t.Errorf("v%d: %v", version, err)
		}
	}
}

// Batches without the leader's timestamps and an incomplete batch stay unchanged.
func TestShowAppendTimeLeavesTheRest(t *testing.T) {
	stamped := stampedBatch(t)
	in := append(append(append([]byte{}, plainBatch(2)...), stamped...), stamped[:70]...)
	out := bytes.Clone(in)
	ShowAppendTime(out)
	first, second := len(plainBatch(2)), len(plainBatch(2))+len(stamped)
	if !bytes.Equal(out[:first], in[:first]) || !Batch(out[first:second]).TimestampTypeAppend() || !bytes.Equal(out[second:], in[second:]) {
		t.Errorf("got %x of %x", out, in)
	}
}

// Mistakes of clients are corrected as brokers do.
func TestRepairs(t *testing.T) {
	odd := testRecords(4)
	odd[1].OffsetDelta, odd[3].OffsetDelta = 5, 3
	src := encodeRecords(testRecords(4))
	half := len(src) / 2
	type repair struct {
		name  string
		batch Batch
	}
	cases := []repair{
		{"unused attributes", put(offAttributes, int16(-0x40))(plainBatch(4))},
		{"two gzip members", buildBatch(codecGzip, 4, append(kgoCompress(t, kgo.GzipCompression(), src[:half]), kgoCompress(t, kgo.GzipCompression(), src[half:])...))},
		{"bytes after gzip", buildBatch(codecGzip, 4, append(kgoCompress(t, kgo.GzipCompression(), src), "some more"...))},
		{"bytes after lz4", buildBatch(codecLZ4, 4, append(kgoCompress(t, kgo.Lz4Compression(), src), "some more"...))},
	}
	for _, c := range codecCases(t, encodeRecords(odd)) {
		cases = append(cases, repair{"offset deltas, " + c.name, buildBatch(c.id, 4, c.body)})
	}
	_, want := readBack(t, plainBatch(4))
	for _, c := range cases {
		if _, rejection := CheckProduce(bytes.Clone(c.batch), Limits{}); rejection == nil {
			t.Errorf("%s: nothing to repair", c.name)
		}
		b, rejection := CheckProduce(c.batch, Limits{Repair: true})
		if rejection != nil {
			t.Errorf("%s: %v", c.name, rejection)
			continue
		}
		if _, rejection := CheckProduce(b, Limits{}); rejection != nil {
			t.Errorf("%s: after the repair: %v", c.name, rejection)
		}
		if _, got := readBack(t, b); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: records %+v", c.name, got)
		}
	}
}

// Records with a filler's timestamp are read further ahead than others, also at the end of
// the window.
func TestRepairOfFillersTime(t *testing.T) {
	const n = 3000
	odd, even := testRecords(n), testRecords(n)
	for i := range odd {
		odd[i].TimestampDelta64, even[i].TimestampDelta64 = fillerTimestampMs-baseMs, fillerTimestampMs-baseMs
		odd[i].OffsetDelta = 0
	}
	_, want := readBack(t, buildBatch(codecNone, n, encodeRecords(even)))
	for _, c := range codecCases(t, encodeRecords(odd)) {
		b, rejection := CheckProduce(buildBatch(c.id, n, c.body), Limits{Repair: true})
		if rejection != nil {
			t.Fatalf("%s: %v", c.name, rejection)
		}
		if _, got := readBack(t, b); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: other records", c.name)
		}
	}
}
