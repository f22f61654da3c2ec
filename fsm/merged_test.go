package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

const mergeTestMs = 1_700_000_000_000

// checkedPart returns a batch of a producer as the proxy's checks leave it.
func checkedPart(t testing.TB, codec int8, s kafkawire.Sender, records []kafkawire.Record) *kafkawire.Part {
	t.Helper()
	raw, err := kafkawire.AppendBatch(nil, codec, records, s.ID, s.Epoch, s.Sequence)
	if err != nil {
		t.Fatal(err)
	}
	p, rejection := kafkawire.CheckPart(raw, &kafkawire.Limits{MaxMergedBytes: kafkawire.MaxMergedBytes})
	if rejection != nil || !p.Merges() {
		t.Fatalf("a batch of %d bytes does not merge: %v", len(raw), rejection)
	}
	return &p
}

func testRecord(ms int64, key, value []byte, headers ...kmsg.Header) kafkawire.Record {
	r := kmsg.Record{Key: key, Value: value, Headers: headers}
	return kafkawire.Record{TimestampMs: ms, Payload: r.AppendTo(nil)[4:]} // after the length, attributes and deltas
}

func randomRecords(rng *rand.Rand, n int32) (out []kafkawire.Record) {
	field := func(most int) []byte {
		if rng.IntN(5) == 0 {
			return nil
		}
		return bytes.Repeat([]byte{byte(rng.Int())}, rng.IntN(most))
	}
	for range n {
		var headers []kmsg.Header
		for range rng.IntN(3) {
			headers = append(headers, kmsg.Header{Key: fmt.Sprint("h", rng.IntN(9)), Value: field(9)})
		}
		out = append(out, testRecord(mergeTestMs+rng.Int64N(1<<rng.IntN(25)), field(20), field(1<<rng.IntN(11)), headers...))
	}
	return out
}

func mergedCommand(t testing.TB, parts ...*kafkawire.Part) Command {
	t.Helper()
	cmd, _, err := MergedCommand(nil, testTP, parts)
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// consumed describes the records of items as franz-go's consumer reads them.
func consumed(t *testing.T, items []Item) (out []string) {
	t.Helper()
	var raw []byte
	for _, it := range items {
		head, body := it.Wire(it.TP.Topic)
		b := append(head[:], body...)
		if _, rejection := kafkawire.CheckProduce(b, kafkawire.Limits{}); rejection != nil {
			t.Fatalf("a broker would refuse the batch at %d: %v", it.Base, rejection)
		}
		binary.BigEndian.PutUint64(b, uint64(it.Base))
		raw = append(raw, b...)
	}
	got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: raw}, kgo.DefaultDecompressor(), nil)
	if got.Err != nil {
		t.Fatal(got.Err)
	}
	for _, r := range got.Records {
		out = append(out, fmt.Sprintf("%d %d %#v %#v %#v", r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers))
	}
	return out
}

// partSource makes the batches of a few producers, with repeats, gaps and changes of epoch.
type partSource struct {
	t    *testing.T
	rng  *rand.Rand
	next map[int64]kafkawire.Sender
	sent []*kafkawire.Part
}

func (s *partSource) part(codec int8) *kafkawire.Part {
	id := s.rng.Int64N(6) - 1
	sender, luck := s.next[id], s.rng.IntN(20)
	sender.ID, sender.Count = id, 1+s.rng.Int32N(4)
	switch {
	case luck < 3 && len(s.sent) > 0:
		return s.sent[len(s.sent)-1-s.rng.IntN(min(len(s.sent), 1<<s.rng.IntN(7)))]
	case id < 0:
		sender.Epoch, sender.Sequence = -1, -1
	case luck == 3:
		sender.Sequence += 7
	case luck == 4 && s.rng.IntN(4) == 0:
		sender.Epoch, sender.Sequence = sender.Epoch+1, 0
		fallthrough
	default:
		s.next[id] = kafkawire.Sender{Epoch: sender.Epoch, Sequence: sender.Sequence + sender.Count}
	}
	p := checkedPart(s.t, codec*int8(min(s.rng.IntN(4), 1)), sender, randomRecords(s.rng, sender.Count))
	s.sent = append(s.sent, p)
	return p
}

// A merged batch gives what its parts give alone: to producers, to consumers and to the state.
func TestMergedEqualsItsParts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(10) {
		codec := int8(seed % 5)
		src := &partSource{t: t, rng: rand.New(rand.NewPCG(seed, 14)), next: map[int64]kafkawire.Sender{}}
		alone, merged, seen := openMachine(t), openMachine(t), map[Verdict]int{}
		for round := range 40 {
			var parts []*kafkawire.Part
			var cmds []Command
			stored := int8(0)
			for range 2 + src.rng.IntN(12) {
				p := src.part(codec)
				parts, cmds, stored = append(parts, p), append(cmds, AppendCommand(testTP, p.Batch)), max(stored, p.Batch.Codec())
			}
			want, err := alone.Apply(alone.Index+1, EncodeEntry(1, cmds))
			got, err2 := merged.Apply(merged.Index+1, EncodeEntry(1, []Command{mergedCommand(t, parts...)}))
			if err := errors.Join(err, err2); err != nil {
				t.Fatal(err)
			}
			before := int64(0)
			for i, w := range want.Results {
				if g := got.Results[0].Part(i, before); g != w.Part(0, 0) {
					t.Fatalf("seed %d round %d part %d: %+v, alone %+v", seed, round, i, g, w.Part(0, 0))
				}
				before += int64(parts[i].Batch.Count())
				seen[w.Verdict]++
			}
			if g, w := consumed(t, got.Items), consumed(t, want.Items); !slices.Equal(g, w) || len(got.Items) != min(len(want.Items), 1) {
				t.Fatalf("seed %d round %d: %d batches with\n%v\nalone\n%v", seed, round, len(got.Items), g, w)
			}
			if len(got.Items) > 0 && got.Items[0].Batch.Codec() != stored {
				t.Fatalf("seed %d round %d: codec %d, the parts have %d", seed, round, got.Items[0].Batch.Codec(), stored)
			}
			merged.Group = reload(t, merged.Group)
			if !reflect.DeepEqual(producersOf(merged), producersOf(alone)) {
				t.Fatalf("seed %d round %d: the producers differ", seed, round)
			}
		}
		if seen[Appended] == 0 || seen[Duplicate] == 0 || seen[Rejected] == 0 {
			t.Errorf("seed %d had only the verdicts %v", seed, seen)
		}
	}
}

func producersOf(m *machine) (out []string) {
	for pr := range m.Partitions[testTP].producers.newestFirst() {
		out = append(out, fmt.Sprintf("%+v", *pr))
	}
	return out
}

// fixedParts returns the first batches of three producers, of n records each.
func fixedParts(t testing.TB, codec int8, n int) (parts []*kafkawire.Part) {
	for id := range int64(3) {
		var records []kafkawire.Record
		for i := range int64(n) {
			records = append(records, testRecord(mergeTestMs+100*(1-id)+i, []byte{'k'}, fmt.Appendf(nil, "%d/%d", id, i)))
		}
		parts = append(parts, checkedPart(t, codec, kafkawire.Sender{ID: id}, records))
	}
	return parts
}

// The bytes of the command, and of the batch that is written again, are part of the log's format.
func TestMergedFormat(t *testing.T) {
	const command = "070303" + // topic, partition, parts
		"000000000000000000000000000000000001000000000000000100000000000000000001000000000000000200000000000000000001" + // their senders
		"000000000000000000000054ffffffff028f710e340000000000020000018bcfe568640000018bcfe56864ffffffffffffffffffffffffffff00000003" + // the header
		"14000000026b06302f30001600c70102026b06312f300016008f0304026b06322f3000"
	if got := hex.EncodeToString(mergedCommand(t, fixedParts(t, 0, 1)...).Body); got != command {
		t.Errorf("the command is\n%s", got)
	}
	for codec, want := range []string{"70e07467e0a25ef3be33bfa9", "67589744417b534dc298fefd", "f4ffa89843dc61f9560d2548", "9d06f829a284e17250d41d61", "056692abb09f3688f8816d99"} {
		m, parts := openMachine(t), fixedParts(t, int8(codec), 300)
		m.applyOne(AppendCommand(testTP, parts[0].Batch))
		for id := range int64(8) { // for more than one block
			parts = append(parts, checkedPart(t, int8(codec), kafkawire.Sender{ID: 10 + id}, []kafkawire.Record{testRecord(mergeTestMs, nil, make([]byte, 5000))}))
		}
		a, err := m.Apply(m.Index+1, EncodeEntry(0, []Command{mergedCommand(t, parts...)}))
		if err != nil || len(consumed(t, a.Items)) != 608 {
			t.Fatalf("codec %d: %+v, %v", codec, a.Results, err)
		}
		if got := fmt.Sprintf("%.12x", sha256.Sum256(a.Items[0].Batch)); got != want {
			t.Errorf("codec %d: the batch without its first part has the digest %s", codec, got)
		}
	}
}

// After a merged batch was truncated, each of its producers may send its part again.
func TestTruncatedMergedBatch(t *testing.T) {
	m, parts := openMachine(t), fixedParts(t, 0, 2)
	r := m.applyOne(mergedCommand(t, parts...))
	if got := m.applyOne(Control(KindTruncate, Truncate{TP: testTP, Index: r.At.Index, Offset: 2, Sequence: 2})); got.Verdict != Rejected {
		t.Fatalf("truncated between two parts: %+v", got)
	}
	if got := m.applyOne(Control(KindTruncate, Truncate{TP: testTP, Index: r.At.Index})); got.Verdict != Done {
		t.Fatalf("%+v", got)
	}
	for i, p := range slices.Backward(parts) {
		if got := m.applyOne(AppendCommand(testTP, p.Batch)); got.Verdict != Appended || got.BaseOffset != int64(4-2*i) {
			t.Errorf("part %d again: %+v", i, got)
		}
	}
}

const mergedBatchAt = 3 + 3*kafkawire.SenderLen // in the body of three parts

func TestMergedDecoderRefuses(t *testing.T) {
	for name, damage := range map[string]func(b []byte) []byte{
		"too many parts":    func(b []byte) []byte { b[2] = 100; return b },
		"an empty part":     func(b []byte) []byte { b[3+17], b[3+35] = 0, 4; return b },
		"counts":            func(b []byte) []byte { b[3+17]++; return b },
		"cut off":           func(b []byte) []byte { return b[:len(b)-1] },
		"bytes follow":      func(b []byte) []byte { return append(b, 0) },
		"a transaction":     func(b []byte) []byte { b[mergedBatchAt+22] = 0x10; return b },
		"an unknown codec":  func(b []byte) []byte { b[mergedBatchAt+22] = 5; return b },
		"last offset delta": func(b []byte) []byte { b[mergedBatchAt+26]++; return b },
		"a producer":        func(b []byte) []byte { b[mergedBatchAt+43] = 0; return b },
	} {
		body := damage(mergedCommand(t, fixedParts(t, 0, 2)...).Body)
		if err := CheckReadable(Command{Kind: KindAppendMerged, Body: body}); !errors.Is(err, ErrCorruptEntry) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// withChecksum corrects the checksum of the batch in the body of three parts.
func withChecksum(body []byte) []byte {
	if len(body) > mergedBatchAt+21 {
		binary.BigEndian.PutUint32(body[mergedBatchAt+17:], crc32.Checksum(body[mergedBatchAt+21:], crc32.MakeTable(crc32.Castagnoli)))
	}
	return body
}

// If parts cannot be taken out of a batch, none is appended, and all may be sent again.
func TestDamagedMergedBatch(t *testing.T) {
	m, parts := openMachine(t), fixedParts(t, 0, 2)
	m.applyOne(AppendCommand(testTP, parts[1].Batch))
	cmd := mergedCommand(t, parts...)
	cmd.Body[mergedBatchAt+kafkawire.BatchHeaderLen] = 0x7e // the first record's length
	withChecksum(cmd.Body)
	if r := m.applyOne(cmd); r.Part(2, 4).Verdict != Rejected || r.Code != kerr.CorruptMessage.Code {
		t.Fatalf("%+v", r)
	}
	r := m.applyOne(mergedCommand(t, parts...))
	if want := []PartResult{{2, 0, Appended}, {0, 0, Duplicate}, {4, 0, Appended}}; !slices.Equal(r.Parts, want) {
		t.Errorf("sent again: %+v", r.Parts)
	}
}

// Whatever a merged command has, it is refused or leaves a state that can be stored.
func FuzzMergedCommand(f *testing.F) {
	for codec := range int8(5) {
		f.Add(mergedCommand(f, fixedParts(f, codec, 2)...).Body)
	}
	repeated := fixedParts(f, 0, 2)[1].Batch
	f.Fuzz(func(t *testing.T, body []byte) {
		m := openMachine(t)
		m.applyOne(AppendCommand(testTP, repeated))
		a, err := m.Apply(m.Index+1, EncodeEntry(0, []Command{{Kind: KindAppendMerged, Body: withChecksum(slices.Clone(body))}}))
		if err != nil {
			if !errors.Is(err, ErrCorruptEntry) {
				t.Fatal(err)
			}
			return
		}
		if r := a.Results[0]; r.Verdict == Appended && (a.Items[0].Count != r.Count || m.Partitions[testTP].NextOffset != r.EndOffset()) {
			t.Fatalf("%+v for an item of %d records", r, a.Items[0].Count)
		}
		if dump(reload(t, m.Group)) != dump(m.Group) {
			t.Fatal("the state does not come back")
		}
	})
}

// Sized parts keep their framing, in bytes that are part of the log's format. Builds of level 8 would
// compute others.
func TestMergedFormatOfSizedParts(t *testing.T) {
	for codec, want := range map[int8]string{2: "79d5bdc2318ea0d0b3e6bfd5", 4: "9e620d977942cddbb836da24"} {
		var parts []*kafkawire.Part
		for id := range int64(9) { // for more than one block
			record := testRecord(mergeTestMs, nil, make([]byte, 5000))
			record.Sized = true
			parts = append(parts, checkedPart(t, codec, kafkawire.Sender{ID: id}, []kafkawire.Record{record}))
		}
		m := openMachine(t)
		m.applyOne(AppendCommand(testTP, parts[0].Batch))
		a, err := m.Apply(m.Index+1, EncodeEntry(0, []Command{mergedCommand(t, parts...)}))
		if err != nil || len(consumed(t, a.Items)) != 8 || !a.Items[0].Batch.Sized() {
			t.Fatalf("codec %d: %+v, %v", codec, a.Results, err)
		}
		if got := fmt.Sprintf("%.12x", sha256.Sum256(a.Items[0].Batch)); got != want {
			t.Errorf("codec %d: the batch without its first part has the digest %s", codec, got)
		}
	}
}
