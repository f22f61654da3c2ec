package kafkawire

import (
	"bytes"
	"slices"
	"testing"
)

var withoutZstd = Codecs(0).With(codecZstd)

func storedFor(refused Codecs, b []byte) Batch {
	head, body := FillerFor(refused, [BatchHeaderLen]byte(b), b[BatchHeaderLen:])
	return slices.Concat(head[:], body)
}

func TestFillersHaveACodecThatTheBrokerAccepts(t *testing.T) {
	for _, count := range []int32{1, minCompressedFiller, 100, 20_000, MaxFillerCount} {
		inTransaction := AppendFiller(nil, count, testApplier, 3, 5)
		MarkTransactional(inTransaction)
		for _, made := range [][]byte{AppendFiller(nil, count, testApplier, 3, 5), AppendGapFiller(nil, count, testApplier, 3, 5), inTransaction} {
			for _, refused := range []Codecs{0, withoutZstd, withoutZstd.With(codecGzip)} {
				stored := storedFor(refused, made)
				if refused.Has(stored.Codec()) || !stored.ChecksumOK() || !stored.IsFiller() || stored.IsGapFiller() != Batch(made).IsGapFiller() {
					t.Errorf("%d offsets without %v: codec %d, a filler: %t", count, refused.Names(), stored.Codec(), stored.IsFiller())
				}

				cutOff := made[:BatchHeaderLen]
				if !bytes.Equal(FillersAsMade(slices.Concat(made, stored, made, stored, cutOff)), slices.Concat(made, made, made, made, cutOff)) {
					t.Errorf("%d offsets without %v: the filler does not come back", count, refused.Names())
				}
			}
		}
	}
}

// A consumer's default limit for a partition is 1 MiB, and a broker exceeds it only in the first partition of a response.
func TestLongestFillerInGzipFitsIntoAFetch(t *testing.T) {
	if size := len(storedFor(withoutZstd, AppendGapFiller(nil, MaxFillerCount, testApplier, 0, 0))); size > 1<<20 {
		t.Errorf("it has %d bytes", size)
	}
}

func TestOnlyIntactFillersChangeTheirCodec(t *testing.T) {
	records := slices.Repeat([]Record{{TimestampMs: fillerTimestampMs, Payload: []byte{1, 1, 0}}}, 100)
	for _, codec := range []int8{codecGzip, codecZstd} {
		b, err := AppendBatch(nil, codec, records, testApplier, 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(storedFor(withoutZstd, b), b) || !bytes.Equal(FillersAsMade(b), b) {
			t.Errorf("a client's batch in codec %d was changed", codec)
		}
	}

	damaged := storedFor(withoutZstd, AppendFiller(nil, 100, testApplier, 0, 0))
	damaged[offCRC]++
	if !bytes.Equal(FillersAsMade(damaged), damaged) {
		t.Error("a damaged filler got a valid checksum")
	}
}

func FuzzFillersAsMade(f *testing.F) {
	f.Add([]byte(storedFor(withoutZstd, AppendFiller(nil, 100, testApplier, 0, 0))))
	f.Add(AppendGapFiller(nil, 100, testApplier, 0, 0))
	f.Fuzz(func(t *testing.T, records []byte) {
		before := slices.Clone(records)
		made := FillersAsMade(records)
		if !bytes.Equal(records, before) || !bytes.Equal(FillersAsMade(made), made) {
			t.Error("the input has changed, or the result is not final")
		}
	})
}
