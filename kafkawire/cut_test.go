package kafkawire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// consume describes the records that franz-go reads from an offset on, and says where it goes on.
func consume(t testing.TB, records []byte, offset int64) (out []string, next int64) {
	t.Helper()
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset},
		&kmsg.FetchResponseTopicPartition{RecordBatches: records}, kgo.DefaultDecompressor(), nil)
	if got.Err != nil {
		t.Fatal(got.Err)
	}
	for _, r := range got.Records {
		out = append(out, fmt.Sprintf("%d %d %d %q", r.Offset, r.Timestamp.UnixMilli(), r.Attrs.TimestampType(), r.Value))
	}
	return out, next
}

// cleaned returns a batch at offset 1000 as Kafka's cleaner leaves it: with the records that keep
// accepts, the old last offset, and none of Lockstep's attributes.
func cleaned(t testing.TB, codec int8, records []Record, keep func(i int) bool) Batch {
	t.Helper()
	var plain []byte
	h := kmsg.RecordBatch{Attributes: int16(codec), FirstOffset: 1000, FirstTimestamp: -1, ProducerID: 7, FirstSequence: math.MaxInt32 - 3}
	for i, r := range records {
		if !keep(i) {
			continue
		}
		h.NumRecords++
		if h.NumRecords == 1 {
			h.FirstTimestamp = r.TimestampMs
		}
		h.MaxTimestamp = max(h.MaxTimestamp, r.TimestampMs)
		plain = (&rawRecord{timeDelta: r.TimestampMs - h.FirstTimestamp, offsetDelta: int64(i), payload: r.Payload}).appendTo(plain)
	}
	var err error
	if h.Records, err = appendDeflated(nil, codec, plain); err != nil {
		t.Fatal(err)
	}
	b := Batch(appendNewBatch(nil, h))
	b.patch(offLastOffsetDelta, binary.BigEndian.AppendUint32(nil, uint32(len(records)-1)))
	return b
}

// A consumer that reads a batch piece by piece gets what it would get at once, within its limit.
func TestPiecesEqualTheirBatch(t *testing.T) {
	t.Parallel()
	records := textRecords(120, false)
	noise := noisePart(t, codecNone, partMs-5, 1, 900, mergeAll).Batch // it spoils the guess of how well the rest compresses
	if err := VisitRecords(noise, 1<<20, func(r Record) bool { records[50] = r; return true }); err != nil {
		t.Fatal(err)
	}
	for codec := range int8(codecZstd + 1) {
		for name, keep := range map[string]func(int) bool{"whole": func(int) bool { return true }, "compacted": func(i int) bool { return i%3 == 2 && i < 110 }} {
			b := cleaned(t, codec, records, keep)
			for _, limit := range []int{-1, 300, 1100, len(b) - 1} {
				for _, from := range []int64{990, 1031, 1115} {
					want, _ := consume(t, b, from)
					var got []string
					pieces := 0
					for at := from; at < 1120; pieces++ {
						piece, err := Cut(b, at, limit)
						if err != nil || len(piece) > limit && piece.Count() > 1 {
							t.Fatalf("codec %d, %s, limit %d, at %d: %d bytes, %v", codec, name, limit, at, len(piece), err)
						}
						checkPiece(t, b, piece)
						some, next := consume(t, piece, at)
						if next <= at {
							t.Fatalf("codec %d, %s, limit %d: the consumer stays at %d", codec, name, limit, at)
						}
						got, at = append(got, some...), next
					}
					if !slices.Equal(got, want) || limit > 1000 && pieces > 2+3*len(b)/limit {
						t.Errorf("codec %d, %s, limit %d, from %d: %d of %d records in %d pieces", codec, name, limit, from, len(got), len(want), pieces)
					}
				}
			}
		}
	}
}

// checkPiece compares a piece's header with its records and with its batch.
func checkPiece(t *testing.T, of, piece Batch) {
	t.Helper()
	newest, first := int64(-1), int32(math.MaxInt32)
	err := VisitRecords(piece, maxCutBytes, func(r Record) bool {
		newest, first = max(newest, r.TimestampMs), min(first, r.OffsetDelta)
		return true
	})
	sequence := (of.BaseSequence() + int32(piece.BaseOffset()-of.BaseOffset())) & math.MaxInt32
	if err != nil || piece.Count() > 0 && (first != 0 || piece.MaxTimestamp() != newest || piece.Attributes() != of.Attributes() || piece.BaseSequence() != sequence) {
		t.Fatalf("the header %x, with the newest time %d and the first delta %d: %v", []byte(piece[:BatchHeaderLen]), newest, first, err)
	}
}

// Some clients cannot read a batch without records.
func TestPieceAlwaysHasARecord(t *testing.T) {
	b := cleaned(t, codecLZ4, textRecords(20, false), func(i int) bool { return i < 5 || i == 8 })
	for _, c := range []struct{ from, held, read int64 }{{1003, 3, 3}, {1006, 1, 1}, {1012, 1, 0}} {
		piece, err := Cut(b, c.from, math.MaxInt)
		if err != nil {
			t.Fatal(err)
		}
		if got, next := consume(t, piece, c.from); int64(piece.Count()) != c.held || int64(len(got)) != c.read || next != 1020 {
			t.Errorf("%+v: %d records, of which a consumer reads %v, and then asks for %d", c, piece.Count(), got, next)
		}
	}
}

// A new checksum would hide the damage from the consumer.
func TestDamagedBatchIsNotCut(t *testing.T) {
	b := textPart(t, codecNone, 9, false, mergeAll).Batch
	b[len(b)-5]++
	if _, err := Cut(b, 0, 100); !errors.Is(err, ErrMalformed) {
		t.Error(err)
	}
}

func TestWhatIsOversized(t *testing.T) {
	part := func(n int, lim Limits) []byte { return textPart(t, codecNone, n, false, lim).Batch }
	b, inTransaction := part(9, mergeAll), part(9, mergeAll)
	MarkTransactional(inTransaction)
	for name, c := range map[string]struct {
		records []byte
		limit   int
		want    bool
	}{
		"too large": {b, len(b) - 1, true}, "it fits": {slices.Concat(b, b), len(b), false}, "incomplete": {b[:200], 100, false},
		"one record": {part(1, mergeAll), 1, false}, "larger than merged ones": {part(4000, mergeAll), 1, false},
		"the leader's time": {part(9, Limits{AppendTimeMs: partMs}), 1, false}, "a transaction": {inTransaction, 1, false},
	} {
		if _, got := Oversized(c.records, c.limit); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// Whatever a broker sends, the result is an error or a batch.
func FuzzCut(f *testing.F) {
	for codec := range int8(codecZstd + 1) {
		f.Add([]byte(textPart(f, codec, 5, codec%2 == 0, mergeAll).Batch), int64(1), 150)
	}
	f.Fuzz(func(t *testing.T, raw []byte, from int64, limit int) {
		b, _, err := ParseBatch(slices.Clone(raw))
		if err != nil {
			return
		}
		binary.BigEndian.PutUint32(b[offCRC:], crc32.Checksum(b[offAttributes:], castagnoli))
		piece, err := Cut(b, from, limit)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		if _, rest, err := ParseBatch(piece); err != nil || len(rest) > 0 || !piece.ChecksumOK() || len(piece) > limit && piece.Count() > 1 {
			t.Fatalf("%d records in %d bytes: %v", piece.Count(), len(piece), err)
		}
	})
}
