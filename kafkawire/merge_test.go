package kafkawire

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"testing"
)

const partMs = 1_700_000_000_000

// noisePart returns a checked batch of n records whose values cannot be compressed.
func noisePart(t testing.TB, codec int8, ms int64, n, size int, lim Limits) *Part {
	t.Helper()
	noise := rand.NewChaCha8([32]byte{byte(n), byte(size), byte(ms), byte(ms >> 8)})
	records := make([]Record, n)
	for i := range records {
		value := make([]byte, size)
		_, _ = noise.Read(value) // it never fails
		records[i] = Record{TimestampMs: ms, Payload: append(append(binary.AppendVarint([]byte{1}, int64(size)), value...), 0)}
	}
	raw, err := AppendBatch(nil, codec, records, 7, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	p, rejection := CheckPart(raw, &lim)
	if rejection != nil {
		t.Fatal(rejection)
	}
	return &p
}

var mergeAll = Limits{MaxMergedBytes: 1 << 20}

func TestWhatGoesAlone(t *testing.T) {
	for name, p := range map[string]*Part{
		"no timestamp":           noisePart(t, codecNone, -1, 1, 10, mergeAll),
		"the leader's timestamp": noisePart(t, codecNone, partMs, 1, 10, Limits{MaxMergedBytes: 1 << 20, AppendTimeMs: partMs}),
		"large":                  noisePart(t, codecNone, partMs, 1, 200<<10, mergeAll),
		"large for its codec":    noisePart(t, codecGzip, partMs, 1, 20<<10, mergeAll),
		"large for its topic":    noisePart(t, codecNone, partMs, 1, 200, Limits{MaxMergedBytes: 400}),
		"no limit given":         noisePart(t, codecNone, partMs, 1, 10, Limits{}),
	} {
		if p.Merges() {
			t.Errorf("%s: it merges", name)
		}
	}
}

func TestWhatSuits(t *testing.T) {
	var plan Plan
	for i, c := range []struct {
		codec int8
		ms    int64
		suits bool
	}{
		{codecNone, partMs, true}, {codecLZ4, partMs - 1000, true}, {codecNone, partMs + maxMergeSpanMs, true}, {codecSnappy, partMs, false},
		{codecLZ4, partMs + maxMergeSpanMs + 1, false}, {codecLZ4, partMs - maxMergeSpanMs - 1, false}, {codecLZ4, partMs, true},
	} {
		p := noisePart(t, c.codec, c.ms, 1, 10, mergeAll)
		if got := plan.Suits(p); got != c.suits {
			t.Errorf("part %d suits: %v", i, got)
		} else if got {
			plan.Add(p)
		}
	}
}

// A merged batch is within its topic's limit, also without one of its parts.
func TestMergedBatchIsWithinItsLimit(t *testing.T) {
	t.Parallel()
	for codec := range int8(codecZstd + 1) {
		for _, c := range []struct{ room, records, size int }{{400, 1, 0}, {3000, 2, 57}, {1 << 20, 200, 0}, {1 << 20, 1, 8000}} {
			var plan Plan
			var parts []*Part
			for i := int64(0); ; i++ {
				p := noisePart(t, codec, partMs+min(i, 1)*(maxMergeSpanMs-i), c.records, c.size, Limits{MaxMergedBytes: c.room})
				if !plan.Suits(p) {
					t.Fatalf("codec %d, %+v: part %d does not suit", codec, c, i)
				}
				if !plan.Fits(p, 1<<20) {
					break
				}
				plan.Add(p)
				parts = append(parts, p)
			}
			merged, err := AppendMerged(nil, parts)
			less, err2 := Keep(merged, []Stretch{{Batch(merged).Count() - 1, true}, {1, false}})
			if err := errors.Join(err, err2); err != nil || len(parts) < 2 {
				t.Fatalf("codec %d, %+v: %d parts, %v", codec, c, len(parts), err)
			}
			for _, b := range [][]byte{merged, less} {
				if _, rejection := CheckProduce(b, Limits{MaxBatchBytes: min(c.room, MaxMergedBytes)}); rejection != nil {
					t.Errorf("codec %d, %+v: %v", codec, c, rejection)
				}
			}
		}
	}
}

// A part that got past the checks is an error, or stays within the bytes that it has.
func FuzzAppendMerged(f *testing.F) {
	for codec := range int8(codecZstd + 1) {
		f.Add([]byte(noisePart(f, codec, partMs, 3, 5, mergeAll).Batch))
	}
	good := noisePart(f, codecNone, partMs, 2, 5, mergeAll)
	f.Fuzz(func(t *testing.T, raw []byte) {
		b, _, err := ParseBatch(raw)
		if err != nil || b.Count() < 1 {
			return
		}
		p := mergeAll.Part(b, int64(len(b)))
		if !p.Merges() {
			return
		}
		merged, err := AppendMerged(nil, []*Part{good, &p})
		if err == nil && (!Batch(merged).ChecksumOK() || Batch(merged).Count() != b.Count()+2) {
			t.Fatalf("%d records of 2 and %d", Batch(merged).Count(), b.Count())
		}
		if err != nil && !errors.Is(err, ErrMalformed) {
			t.Fatal(err)
		}
	})
}

func BenchmarkAppendMerged(b *testing.B) {
	for codec := range int8(codecZstd + 1) {
		b.Run(codecName(codec), func(b *testing.B) {
			var parts []*Part
			for i := range int64(64) {
				parts = append(parts, noisePart(b, codec, partMs+i, 4, 100, mergeAll))
			}
			var mem []byte
			for b.Loop() {
				var err error
				if mem, err = AppendMerged(mem[:0], parts); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(parts)), "ns/part")
		})
	}
}
