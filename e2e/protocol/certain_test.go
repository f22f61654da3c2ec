//go:build e2e

package protocol

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// TestKafkaAcceptsCertainBatches checks what lets a node acknowledge a batch before a broker has it. Kafka's own LogValidator must
// accept, unchanged, each randomly damaged batch that the node calls certain. E2E_BATCHES is their number, and E2E_SEED chooses them.
func TestKafkaAcceptsCertainBatches(t *testing.T) {
	t.Run("oldest", func(t *testing.T) { validateCertainBatches(t, harness.KafkaWithZooKeeper(t, harness.OldestKafka)) })
	t.Run("newest", func(t *testing.T) { validateCertainBatches(t, harness.KafkaRelease(t, harness.NewestKafka)) })
}

func validateCertainBatches(t *testing.T, kafka *harness.KafkaDist) {
	count, seed, dir := harness.EnvInt(t, "E2E_BATCHES", 1_000_000), harness.EnvInt(t, "E2E_SEED", 1), harness.RunDir(t)
	validate := func(write func(*bufio.Writer)) string {
		file, err := os.Create(filepath.Join(dir, "batches"))
		if err != nil {
			t.Fatal(err)
		}
		w := bufio.NewWriter(file)
		write(w)
		if err := errors.Join(w.Flush(), file.Close()); err != nil {
			t.Fatal(err)
		}
		out, err := kafka.Tool(t.Context(), dir, "testdata/ValidateBatches.java", kafka.Version, file.Name())
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	d := &batchDamager{t: t, rnd: rand.New(rand.NewPCG(uint64(seed), 0))}

	// A validator that accepted everything would prove nothing.
	out := validate(func(w *bufio.Writer) {
		_, _ = w.Write(harness.FixedBatch("a").Fixed(func(b *kmsg.RecordBatch) { b.NumRecords, b.LastOffsetDelta = 2, 1 })) // Flush returns the error
		_, _ = w.Write(harness.FixedBatch("a").Fixed(func(b *kmsg.RecordBatch) { b.MaxTimestamp++ }))
	})
	if !strings.Contains(out, "1 refused") || !strings.Contains(out, "1 changed") {
		t.Fatalf("Kafka must refuse a missing record, and correct a max timestamp:\n%s", out)
	}

	out = validate(func(w *bufio.Writer) { d.writeCertain(w, count) })
	if out != fmt.Sprintln(count, "unchanged") {
		t.Fatalf("Kafka %s does not accept all certain batches of E2E_SEED=%d unchanged:\n%s", kafka.Version, seed, out)
	}
	t.Logf("Kafka %s accepts all %d certain batches of E2E_SEED=%d unchanged", kafka.Version, count, seed)
}

// batchDamager makes batches as a leader commits them, with damage from a client or from a bug in the node.
type batchDamager struct {
	t   *testing.T
	rnd *rand.Rand
}

// writeCertain writes batches as a broker gets them.
func (d *batchDamager) writeCertain(w *bufio.Writer, count int) {
	const topicID = 1
	kinds := []struct {
		name           string
		make           func() kafkawire.Batch
		tried, certain int
	}{
		{name: "damaged by the client", make: func() kafkawire.Batch { return d.checked(d.damage(d.valid()), 0).Batch }},
		{name: "damaged after the check", make: func() kafkawire.Batch { return d.damage(d.checked(d.valid(), 0).Batch) }},
		{name: "LogAppendTime, damaged by the client", make: func() kafkawire.Batch { return d.checked(d.damage(d.valid()), harness.FixedTime).Batch }},
		{name: "LogAppendTime, damaged after the check", make: func() kafkawire.Batch { return d.damage(d.checked(d.valid(), harness.FixedTime).Batch) }},
		{name: "merged from a damaged part", make: func() kafkawire.Batch { return d.merged(d.valid(), d.damage(d.valid())) }},
		{name: "damaged after merging", make: func() kafkawire.Batch { return d.damage(d.merged(d.valid(), d.valid())) }},
	}
	for written := 0; written < count; {
		k := &kinds[written%len(kinds)]
		k.tried++
		if k.tried > 1000+100*k.certain {
			d.t.Fatalf("%s: only %d of %d batches are certain", k.name, k.certain, k.tried)
		}
		if b := k.make(); b.IsCertain() {
			head, records := partlog.Position{}.Place(topicID, b).Wire(topicID)
			_, _ = w.Write(append(head[:], records...)) // Flush returns the error
			k.certain++
			written++
		}
	}
	for _, k := range kinds {
		d.t.Logf("%s: %d of %d batches are certain", k.name, k.certain, k.tried)
	}
}

func (d *batchDamager) valid() []byte {
	var records []byte
	count, newest := 1+d.rnd.Int32N(3), int64(math.MinInt64)
	for i := range count {
		r := kmsg.Record{OffsetDelta: i, TimestampDelta64: d.rnd.Int64N(200) - 50}
		if d.rnd.IntN(8) > 0 {
			r.Value = bytes.Repeat([]byte{'v'}, d.rnd.IntN(4)*d.rnd.IntN(25))
		}
		if d.rnd.IntN(2) == 0 {
			r.Key, r.Headers = []byte("k"), []kmsg.Header{{Key: "h", Value: []byte("x")}, {Key: "é"}}[:d.rnd.IntN(3)]
		}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		records, newest = r.AppendTo(records), max(newest, r.TimestampDelta64)
	}
	b := kmsg.RecordBatch{Magic: 2, LastOffsetDelta: count - 1, FirstTimestamp: harness.FixedTime, MaxTimestamp: harness.FixedTime + newest,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: count, Records: records}
	return withLengthAndChecksum(b.AppendTo(nil))
}

// checked returns the batch that the leader proposes, or none if the proxy refuses it.
func (d *batchDamager) checked(sent []byte, appendTimeMs int64) *kafkawire.Part {
	lim := kafkawire.Limits{Repair: true, AppendTimeMs: appendTimeMs, MaxMergedBytes: kafkawire.MaxMergedBytes,
		NowMs: time.Now().UnixMilli(), TimestampBeforeMaxMs: math.MaxInt64, TimestampAfterMaxMs: math.MaxInt64}
	part, rejection := kafkawire.CheckPart(sent, &lim)
	if rejection == nil {
		part.Batch.SetCertainMark(part.Batch.MayBeCertain())
	}
	return &part
}

// merged returns nil if the leader would not merge the batches.
func (d *batchDamager) merged(sent ...[]byte) kafkawire.Batch {
	var plan kafkawire.Plan
	var parts []*kafkawire.Part
	for _, b := range sent {
		part := d.checked(b, 0)
		if part.Batch == nil || !plan.Suits(part) {
			return nil
		}
		plan.Add(part)
		parts = append(parts, part)
	}
	b, err := kafkawire.AppendMerged(nil, parts)
	if err != nil {
		d.t.Fatalf("merge %x: %v", sent, err)
	}
	return b
}

// damage returns a copy that differs in its records, or in header fields that the checksum covers.
func (d *batchDamager) damage(valid []byte) []byte {
	const attributes, producerID, records = 21, 43, kafkawire.BatchHeaderLen
	b := slices.Clone(valid)
	for left := 1 + d.rnd.IntN(3); left > 0 || bytes.Equal(b, valid); left-- {
		at := records - 1 + d.rnd.IntN(len(b)-records+1) // from the last byte of the record count
		if d.rnd.IntN(4) == 0 {
			at = attributes + d.rnd.IntN(producerID-attributes)
		}
		switch d.rnd.IntN(6) {
		case 0:
			b[at] ^= 1 << d.rnd.IntN(8)
		case 1:
			b[at] = []byte{0, 1, 2, 0x7f, 0x80, 0xff}[d.rnd.IntN(6)]
		case 2:
			b[at] += byte(2*d.rnd.IntN(5) - 4) // changes a varint by up to 2
		case 3: // pads a varint, and may correct the first record's length
			padding := 1 + d.rnd.IntN(2)*d.rnd.IntN(10)
			b[at] |= 0x80
			b = slices.Insert(b, at+1, append(bytes.Repeat([]byte{0x80}, padding-1), byte(d.rnd.IntN(2)*d.rnd.IntN(128)))...)
			b[records] += byte(2 * padding * d.rnd.IntN(2))
		case 4:
			b = slices.Insert(b, at+1, byte(d.rnd.IntN(256)))
		case 5:
			b = slices.Delete(b, at, at+1)
		}
	}
	return withLengthAndChecksum(b)
}

func withLengthAndChecksum(b []byte) []byte {
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], harness.Castagnoli))
	return b
}
