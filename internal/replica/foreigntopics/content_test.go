package foreigntopics

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// If the broker set the timestamps, the topic is adopted unchanged, and consumers of a copy see
// the same timestamps.
func TestTopicWithLogAppendTimeIsAdopted(t *testing.T) {
	var records []kafkawire.Record
	for i := range int64(3) {
		records = append(records, kafkawire.Record{TimestampMs: 1_700_000_000_000 + i, Payload: []byte("\x02k\x02v\x00")})
	}
	for _, compacted := range []bool{false, true} {
		r := partitionScan{topic: 1, p: fsm.AdoptedPartition{End: 15}, compacted: compacted}
		hash := uint64(0)
		for codec := range int8(5) {
			raw, err := kafkawire.AppendBatch(nil, codec, records, -1, -1, -1)
			if err != nil {
				t.Fatal(err)
			}
			raw[7], raw[22] = 3*byte(codec), raw[22]|0x08
			binary.BigEndian.PutUint64(raw[35:], 1_700_000_077_000) // the broker's time
			binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
			if why := r.take(raw); why != "" || !r.logAppendTime {
				t.Fatalf("codec %d: it %s; stamped by its broker: %t", codec, why, r.logAppendTime)
			}
			copied := kafkawire.Batch(partlog.AsCommitted(1, 15, raw))
			if !copied.ChecksumOK() || partlog.Foreign(1, copied) != "" || copied.TimestampTypeAppend() {
				t.Errorf("codec %d: the copied batch has attributes %#x, checksum ok: %t", codec, copied.Attributes(), copied.ChecksumOK())
			}
			hash = partlog.Position{Hash: hash}.Advance(partlog.Of(copied)).Hash
			kafkawire.ShowAppendTime(copied)
			if !copied.TimestampTypeAppend() || copied.MaxTimestamp() != 1_700_000_077_000 {
				t.Errorf("codec %d: a consumer of the copy sees attributes %#x and the time %d", codec, copied.Attributes(), copied.MaxTimestamp())
			}
		}
		if r.p.Hash != hash || r.pos != 15 {
			t.Errorf("the survey's hash up to offset %d is %016x, that of a copy %016x", r.pos, r.p.Hash, hash)
		}
		if why := r.take([]byte("nonsense")); why == "" {
			t.Error("nonsense is taken")
		}
	}
}

func TestScanHashPointsAreFewAndCoverTheLog(t *testing.T) {
	if testing.Short() {
		t.Skip("long: scans a large log")
	}

	r := partitionScan{topic: 1, p: fsm.AdoptedPartition{Start: 10, End: 10 + 400*3}, pos: 10}
	for r.pos < r.p.End {
		b := largeBatch(t, byte(r.pos))
		for i := range 8 {
			b[i] = byte(r.pos >> (56 - 8*i))
		}
		if why := r.take(b); why != "" {
			t.Fatal(why)
		}
	}
	r.addHashPoint()
	cps := r.p.HashPoints
	if len(cps) > fsm.MaxAdoptedHashPoints || len(cps) < fsm.MaxAdoptedHashPoints/3 {
		t.Errorf("%d checkpoints", len(cps))
	}
	if last := cps[len(cps)-1]; last.Offset != r.p.End || last.Hash != r.p.Hash {
		t.Errorf("the last checkpoint is %+v, the log ends at %d with hash %016x", last, r.p.End, r.p.Hash)
	}
	m := fsm.NewGroup(1)
	o := fsm.Open{CatalogIndex: 1, Topic: 1, Name: "t", Total: 1, Partitions: []int32{0}, Adopted: &fsm.Adopted{Partitions: []fsm.AdoptedPartition{r.p}}}
	results, err := m.Apply(1, fsm.EncodeEntry(0, []fsm.Command{fsm.Control(fsm.KindOpenAdopted, o)}))
	if err != nil || results.Results[0].Verdict != fsm.Done {
		t.Errorf("the state machine does not take it: %+v, %v", results, err)
	}
}

// largeBatch has three records of 256 KiB.
func largeBatch(t *testing.T, fill byte) []byte {
	t.Helper()
	const size = 256 << 10
	payload := append(binary.AppendVarint([]byte{1}, size), bytes.Repeat([]byte{fill}, size)...) // no key
	records := slices.Repeat([]kafkawire.Record{{Payload: append(payload, 0)}}, 3)               // no headers
	b, err := kafkawire.AppendBatch(nil, 0, records, -1, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// An accepted loss of an earlier cluster has left a filler. Only a log that is adopted flat may have one.
func TestFillerOfALossIsAdoptedFlat(t *testing.T) {
	filler := kafkawire.AppendFiller(nil, 10, partlog.ProducerID(7), 0, 0)
	for name, raw := range map[string][]byte{"as written": filler, "emptied by leave": kafkawire.AppendEmptied(nil, filler)} {
		r := partitionScan{topic: 1, p: fsm.AdoptedPartition{End: 10}}
		if why := r.take(raw); why != "" || !r.transactions || r.pos != 10 {
			t.Errorf("%s: problem %q, flat: %t, read up to %d", name, why, r.transactions, r.pos)
		}
	}
}

// lockstep leave turns fillers into gaps, which lie beside a node's batches. Any other gap is damage, or the work of a cleaner.
func TestGapThatLeaveMadeIsAdoptedFlat(t *testing.T) {
	const client = 7
	node := partlog.ProducerID(7)
	for producers, adopted := range map[[2]int64]bool{{node, node}: true, {client, node}: true, {node, client}: true, {client, client}: false} {
		r := partitionScan{topic: 1, p: fsm.AdoptedPartition{End: 10}}
		var why string
		for i, producer := range producers {
			raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{Payload: []byte("\x02k\x02v\x00")}}, producer, 0, 0)
			if err != nil {
				t.Fatal(err)
			}
			binary.BigEndian.PutUint64(raw, uint64(9*i))
			why += r.take(raw)
		}

		if (why == "") != adopted || r.transactions != adopted || (r.p.GapsEnd == 9) != adopted {
			t.Errorf("producers %v: problem %q, flat: %t", producers, why, r.transactions)
		}
	}
}

// The doctor estimates a copy from these.
func TestScanCountsBatchesAndRecords(t *testing.T) {
	r := partitionScan{topic: 1, p: fsm.AdoptedPartition{Start: 4, End: 10}, pos: 4}
	if why := r.take(kafkawire.AppendFiller(nil, 10, partlog.ProducerID(7), 0, 0)); why != "" || r.batches != 1 || r.records != 6 {
		t.Errorf("problem %q, %d batches, %d records above the log start", why, r.batches, r.records)
	}
}
