package kafkawire

import (
	"math"
	"slices"
	"testing"
)

// A batch in a codec that a broker refuses is stored in gzip, or uncompressed.
func TestRefusedCodecs(t *testing.T) {
	records := []Record{{TimestampMs: 1, Payload: append(append([]byte{1, 16}, "lockstep"...), 0)}}
	sent, err := AppendBatch(nil, 0, records, -1, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	store := func(b Batch, lim Limits) Batch {
		t.Helper()
		lim.NowMs, lim.TimestampBeforeMaxMs, lim.TimestampAfterMaxMs = 1, math.MaxInt64, math.MaxInt64
		made, rejection := CheckProduce(slices.Clone(b), lim)
		if rejection != nil {
			t.Fatal(rejection)
		}
		return made
	}
	lz4 := store(sent, Limits{Compression: Compression{Set: true, Codec: codecLZ4, Level: DefaultLevel}})
	asked := Compression{Set: true, Codec: codecSnappy, Level: DefaultLevel}
	for _, c := range []struct {
		what    string
		b       Batch
		lim     Limits
		refused string
		want    int8
	}{
		{"nothing refused", lz4, Limits{}, "", codecLZ4},
		{"another is refused", lz4, Limits{}, "snappy", codecLZ4},
		{"the producer's", lz4, Limits{}, "snappy,lz4", codecGzip},
		{"gzip, too", lz4, Limits{}, "gzip,lz4", codecNone},
		{"the topic's", sent, Limits{Compression: asked}, "snappy", codecGzip},
		{"uncompressed batches stay", sent, Limits{}, "gzip,snappy,lz4,zstd", codecNone},
	} {
		c.lim.Refused = ParseCodecs(c.refused)
		if b := store(c.b, c.lim); b.Codec() != c.want || !b.ChecksumOK() {
			t.Errorf("%s: stored in codec %d, want %d", c.what, b.Codec(), c.want)
		}
	}
	if got := ParseCodecs("zstd,later,gzip").Names(); !slices.Equal(got, []string{"gzip", "zstd"}) {
		t.Error(got)
	}
}
