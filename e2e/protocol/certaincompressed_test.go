//go:build e2e

package protocol

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy/xerial"
	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/kafkawire"
)

// TestKafkaAcceptsCompressedBatches checks what lets a broker follow its node. A follower stores a batch without looking at its
// records, so the node's check stands alone. Kafka must accept, unchanged, each randomly damaged batch that passes it, and its
// consumers and its log cleaner must be able to read it. E2E_BATCHES is their number for each codec, and E2E_SEED chooses them.
func TestKafkaAcceptsCompressedBatches(t *testing.T) {
	for _, release := range []string{"3.9.1", harness.NewestKafka} {
		t.Run(release, func(t *testing.T) {
			kafka := harness.KafkaRelease(t, release)
			for _, e := range encoders(t) {
				t.Run(e.name, func(t *testing.T) { validateCompressedBatches(t, kafka, e) })
			}
		})
	}
}

func validateCompressedBatches(t *testing.T, kafka *harness.KafkaDist, e encoder) {
	count, seed := harness.EnvInt(t, "E2E_BATCHES", 50_000), harness.EnvInt(t, "E2E_SEED", 1)
	d := &batchDamager{t: t, rnd: rand.New(rand.NewPCG(uint64(seed), 0)), certainty: kafkawire.AllCertain}
	damagedStream := func() []byte { return d.damageStream(e.compress(d.valid())) }

	out := validateBatches(t, kafka, func(w *bufio.Writer) {
		whole := e.compress(d.valid())
		_, _ = w.Write(withLengthAndChecksum(whole[:kafkawire.BatchHeaderLen+5])) // Flush returns the error
		d.writeCertain(w, count, []damageKind{
			{name: "damaged records", make: func() kafkawire.Batch { return d.checked(e.compress(d.damage(d.valid())), 0).Batch }},
			{name: "damaged stream", make: func() kafkawire.Batch { return d.checked(damagedStream(), 0).Batch }},
			{name: "LogAppendTime, damaged stream", make: func() kafkawire.Batch { return d.checked(damagedStream(), harness.FixedTime).Batch }},
			{name: "merged from a damaged stream", make: func() kafkawire.Batch { return d.merged(e.compress(d.valid()), damagedStream()) }},
		})
	})
	// The first batch is cut off. A validator that accepted it would prove nothing.
	if !strings.Contains(out, "\n1 refused") || !strings.HasSuffix(out, fmt.Sprintf("\n%d unchanged\n", count)) {
		t.Fatalf("Kafka %s must refuse one batch, and accept the others of E2E_SEED=%d unchanged:\n%s", kafka.Version, seed, out)
	}
}

// encoder compresses records as some clients do.
type encoder struct {
	name   string
	codec  uint16
	encode func(records []byte) []byte
}

func encoders(t *testing.T) []encoder {
	ofFranz := func(codec kgo.CompressionCodec) func([]byte) []byte {
		compressor, err := kgo.DefaultCompressor(codec)
		if err != nil {
			t.Fatal(err)
		}
		return func(records []byte) []byte {
			out, _ := compressor.Compress(new(bytes.Buffer), records)
			return out
		}
	}
	sized, err := zstd.NewWriter(nil, zstd.WithEncoderCRC(false), zstd.WithSingleSegment(true), zstd.WithAllLitEntropyCompression(true))
	if err != nil {
		t.Fatal(err)
	}

	return []encoder{
		{"gzip", 1, ofFranz(kgo.GzipCompression())},
		{"snappy", 2, ofFranz(kgo.SnappyCompression())},
		{"snappy of Java", 2, func(records []byte) []byte { return xerial.Encode(nil, records) }},
		{"lz4", 3, ofFranz(kgo.Lz4Compression())},
		{"zstd", 4, ofFranz(kgo.ZstdCompression())},
		{"zstd with a size", 4, func(records []byte) []byte { return sized.EncodeAll(records, nil) }},
	}
}

func (e encoder) compress(plain []byte) []byte {
	const attributes, codecBits = 21, 7
	if len(plain) < kafkawire.BatchHeaderLen {
		return plain
	}
	b := slices.Concat(plain[:kafkawire.BatchHeaderLen], e.encode(plain[kafkawire.BatchHeaderLen:]))
	binary.BigEndian.PutUint16(b[attributes:], binary.BigEndian.Uint16(b[attributes:])&^codecBits|e.codec)
	return withLengthAndChecksum(b)
}

// damageStream changes a batch's compressed bytes. Half of the changes are near their beginning or end, where the codecs' frames are.
func (d *batchDamager) damageStream(b []byte) []byte {
	const frameBytes = 20
	for range 1 + d.rnd.IntN(2) {
		size := len(b) - kafkawire.BatchHeaderLen
		at := d.rnd.IntN(size)
		switch d.rnd.IntN(4) {
		case 0:
			at %= frameBytes
		case 1:
			at = size - 1 - at%frameBytes
		}
		at += kafkawire.BatchHeaderLen

		switch d.rnd.IntN(6) {
		case 0, 1:
			b[at] ^= 1 << d.rnd.IntN(8)
		case 2:
			b[at] = []byte{0, 1, 2, 0x7f, 0x80, 0xff}[d.rnd.IntN(6)]
		case 3:
			b[at] += byte(d.rnd.IntN(5) - 2)
		case 4:
			b = slices.Insert(b, at+1, byte(d.rnd.IntN(2)*d.rnd.IntN(256)))
		case 5:
			b = slices.Delete(b, at, at+1)
		}
	}
	return withLengthAndChecksum(b)
}
