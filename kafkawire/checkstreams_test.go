package kafkawire

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCheckProduceRefusesCorruptStreams(t *testing.T) {
	src := encodeRecords(testRecords(500))
	for _, c := range codecCases(t, src) {
		if c.id == codecNone {
			continue
		}
		step := max(1, len(c.body)/200)
		for cut := 0; cut < len(c.body); cut += step {
			if _, rejection := CheckProduce(buildBatch(c.id, 500, c.body[:cut]), Limits{}); rejection == nil {
				t.Errorf("%s: accepted cut at %d of %d", c.name, cut, len(c.body))
			}
		}
		if _, rejection := CheckProduce(buildBatch(c.id, 500, c.body[:len(c.body)-1]), Limits{}); rejection == nil {
			t.Errorf("%s: accepted without its last byte", c.name)
		}
		for _, more := range []string{"\x00", "junk of some length", string(c.body)} {
			if _, rejection := CheckProduce(buildBatch(c.id, 500, append(bytes.Clone(c.body), more...)), Limits{}); rejection == nil {
				t.Errorf("%s: accepted with %d bytes after its end", c.name, len(more))
			}
		}
	}
}

// Frames are refused that libraries read but Kafka's Lz4BlockInputStream does not.
func TestCheckProduceRefusesForeignLZ4(t *testing.T) {
	src := encodeRecords(testRecords(2))
	good := lz4Compress(t, src, lz4.ChecksumOption(false))
	fix := func(b []byte) []byte { // correct the header checksum of a 7-byte header
		b[6] = byte(xxh32(b[4:6]) >> 8)
		return b
	}
	edit := func(at int, f func(byte) byte) []byte {
		b := bytes.Clone(good)
		b[at] = f(b[at])
		return fix(b)
	}
	if _, rejection := CheckProduce(buildBatch(codecLZ4, 2, fix(bytes.Clone(good))), Limits{}); rejection != nil {
		t.Fatalf("unchanged: %v", rejection)
	}
	for name, body := range map[string][]byte{
		"linked blocks": edit(4, func(b byte) byte { return b &^ lz4Independent }),
		"dictionary":    edit(4, func(b byte) byte { return b | 1 }),
		"version 2":     edit(4, func(b byte) byte { return b&^lz4VersionMask | 0x80 }),
		"block size 3":  edit(5, func(b byte) byte { return 0x30 }),
		"reserved bit":  edit(5, func(b byte) byte { return b | 1 }),
		"magic":         edit(0, func(b byte) byte { return b + 1 }),
		"checksum":      append(append(bytes.Clone(good[:6]), good[6]+1), good[7:]...),
		"huge block":    append(bytes.Clone(good[:7]), 0xff, 0xff, 0xff, 0x7f),
	} {
		if _, rejection := CheckProduce(buildBatch(codecLZ4, 2, body), Limits{}); rejection == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// A block with S2's extension of snappy is refused. Java's library does not read it.
func TestCheckProduceRefusesS2(t *testing.T) {
	src := encodeRecords(testRecords(50))
	block := s2.EncodeBest(nil, src) //nolint:staticcheck // no other encoder writes the extension that must be refused
	if _, err := snappy.DecodeStrict(nil, block); err == nil {
		t.Fatal("the encoder made no use of its extension: the test has no case")
	}
	if _, rejection := CheckProduce(buildBatch(codecSnappy, 50, block), Limits{}); rejection == nil {
		t.Error("accepted")
	}
}

// Records that compress thousands of times are accepted as in Kafka, up to the limit.
func TestCheckProduceCompressible(t *testing.T) {
	const size = 24 << 20
	one := encodeRecords([]kmsg.Record{{Value: make([]byte, size)}})
	for _, c := range codecCases(t, one) {
		b := put(offMaxTimestamp, baseMs)(buildBatch(c.id, 1, c.body))
		if _, rejection := CheckProduce(b, Limits{}); rejection != nil {
			t.Errorf("%s: %d bytes for %d: %v", c.name, len(b), size, rejection)
		}
		if c.id == codecNone {
			continue
		}
		if _, rejection := CheckProduce(b, Limits{MaxDecompressedBytes: size}); rejection == nil || rejection.Code != kerr.MessageTooLarge.Code {
			t.Errorf("%s above the bound: %v", c.name, rejection)
		}
	}
}
