package kafkawire

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
)

// textRecords returns n records that compress, a millisecond apart.
func textRecords(n int, sized bool) (records []Record) {
	for i := range n {
		value := fmt.Appendf(nil, "order %d of %x", i, sha256.Sum224([]byte{byte(i % 7), byte(i % 61)}))
		payload := append(append(binary.AppendVarint([]byte{1}, int64(len(value))), value...), 0)
		records = append(records, Record{TimestampMs: partMs + int64(i), Payload: payload, Sized: sized})
	}
	return records
}

func textPart(t testing.TB, codec int8, n int, sized bool, lim Limits) *Part {
	t.Helper()
	raw, err := AppendBatch(nil, codec, textRecords(n, sized), 7, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	p, rejection := CheckPart(raw, &lim)
	if rejection != nil {
		t.Fatal(rejection)
	}
	return &p
}

// readAtOnce decompresses as a client does that knows no streams.
func readAtOnce(b Batch) ([]byte, error) {
	body := b[BatchHeaderLen:]
	if b.Codec() == codecSnappy {
		return snappy.DecodeStrict(nil, body)
	}
	var h zstd.Header
	if err := h.Decode(body); err != nil || !h.HasFCS {
		return nil, errors.Join(err, errors.New("the frame has no content size"))
	}
	d, err := zstd.NewReader(nil)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return d.DecodeAll(body, nil) // it compares the size
}

// Wherever records are written again, a client that has read them before still can.
func TestFramingStays(t *testing.T) {
	for _, codec := range []int8{codecSnappy, codecZstd} {
		for _, sized := range []bool{true, false} {
			for _, c := range []struct{ parts, records int }{{2, 1}, {30, 80}} { // the second has several blocks
				parts := []*Part{textPart(t, codecNone, 1, false, mergeAll)}
				for range c.parts {
					parts = append(parts, textPart(t, codec, c.records, sized, mergeAll))
				}
				merged, err := AppendMerged([]byte("before"), parts)
				if merged = bytes.TrimPrefix(merged, []byte("before")); err != nil {
					t.Fatal(err)
				}
				kept, err := Keep(merged, []Stretch{{1, false}, {Batch(merged).Count() - 1, true}})
				piece, err2 := Cut(merged, 1, len(merged)/2)
				if err := errors.Join(err, err2); err != nil {
					t.Fatal(err)
				}
				stamped := textPart(t, codec, c.parts*c.records, sized, Limits{AppendTimeMs: partMs}).Batch
				for name, b := range map[string]Batch{"merged": merged, "without a part": kept, "cut": piece, "with the leader's time": stamped} {
					name = fmt.Sprintf("codec %d, sized %v, %+v, %s", codec, sized, c, name)
					want, err := plainRecords(b, MaxMergedBytes, new([]byte))
					if err != nil || b.Codec() != codec || b.Sized() != sized || !b.ChecksumOK() {
						t.Fatalf("%s: codec %d, sized %v, %v", name, b.Codec(), b.Sized(), err)
					}
					if got, err := readAtOnce(b); sized && (err != nil || !bytes.Equal(got, want)) {
						t.Errorf("%s: %d of %d bytes, %v", name, len(got), len(want), err)
					}
				}
			}
		}
	}
}

func TestFramingsOfSnappyDoNotMix(t *testing.T) {
	for codec, mix := range map[int8]bool{codecSnappy: false, codecZstd: true} {
		for _, sized := range []bool{true, false} {
			var plan Plan
			plan.Add(textPart(t, codec, 1, sized, mergeAll))
			plan.Add(textPart(t, codecNone, 1, false, mergeAll))
			same, other := plan.Suits(textPart(t, codec, 1, sized, mergeAll)), plan.Suits(textPart(t, codec, 1, !sized, mergeAll))
			if !same || other != mix {
				t.Errorf("codec %d, sized %v: the same framing suits: %v, the other: %v", codec, sized, same, other)
			}
		}
	}
}
