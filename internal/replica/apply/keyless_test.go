package apply

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/kafkawire"
)

// payload is a record's key, value and headers as they are encoded; no key for "".
func payload(key string) ([]byte, []byte) {
	value := "v"
	if key == "" {
		return nil, fmt.Appendf(nil, "\x01%c%s\x00", 2*len(value), value)
	}
	return []byte(key), fmt.Appendf(nil, "%c%s%c%s\x00", 2*len(key), key, 2*len(value), value)
}

// A batch with keyless records becomes batches that a compacted topic accepts, with the same
// offsets and sequences.
func TestSplitByKeys(t *testing.T) {
	for _, tc := range []struct {
		keys  []string
		parts string // offset+count, f for fillers
	}{
		{[]string{"a", "b"}, ""},
		{[]string{""}, "100+1f "},
		{[]string{"a", "", "", "b", "c"}, "100+1 101+2f 103+2 "},
		{[]string{"", "a", ""}, "100+1f 101+1 102+1f "},
	} {
		for _, codec := range []int8{0, 1, 4} {
			var records []kafkawire.Record
			for _, key := range tc.keys {
				k, p := payload(key)
				records = append(records, kafkawire.Record{TimestampMs: 1_700_000_000_000, Key: k, Payload: p})
			}
			raw, err := kafkawire.AppendBatch(nil, codec, records, partlog.ProducerID(5), 3, 1<<31-3)
			if err != nil {
				t.Fatal(err)
			}
			b, _, err := kafkawire.ParseBatch(raw)
			if err != nil {
				t.Fatal(err)
			}
			it := backlog.Item{Index: 9, Copied: true, Base: 100, Count: b.Count(), Sequence: b.BaseSequence(), Epoch: 3, CRC: b.CRC(), Batch: b}
			parts, err := it.Keyed(5)
			if err != nil {
				t.Fatal(err)
			}
			got, at, next := "", it.Base, it.EpochSequence()
			for _, part := range parts {
				filler := ""
				if part.Batch.IsFiller() {
					filler = "f"
				}
				got += fmt.Sprintf("%d+%d%s ", part.Base, part.Count, filler)
				if part.Base != at || part.EpochSequence() != next || part.Index != it.Index || !part.Batch.ChecksumOK() || partlog.Foreign(5, part.Batch) != "" {
					t.Errorf("%q: %+v at offset %d, want %+v", tc.keys, part, at, next)
				}
				at, next = part.End(), part.After().Next
			}
			if got != tc.parts || len(parts) > 0 && at != it.End() {
				t.Errorf("%q with codec %d: %q, want %q", tc.keys, codec, got, tc.parts)
			}
		}
	}
}

// A broker refuses older keyless records when it compacts the topic. It gets the other records,
// at the same offsets, without a quarantine.
func TestKeylessRecordsOfACompactedTopic(t *testing.T) {
	w := newTrustingWorld(t, 1, nil)
	w.openWith(map[string]string{"cleanup.policy": "compact"})
	refused := 0
	w.local.setOutcome(func(a broker.Append) outcome {
		b, _, err := kafkawire.ParseBatch(slices.Concat(a.Head[:], a.Body))
		if err != nil {
			t.Error(err)
		}
		answer := pass
		err = kafkawire.VisitRecords(b, 1<<20, func(r kafkawire.Record) bool {
			if r.Key == nil {
				answer = invalid
			}
			return r.Key != nil
		})
		if err != nil {
			t.Error(err)
		}
		if answer == invalid {
			refused++
		}
		return answer
	})
	var held int64
	for i := range 40 {
		w.send(tpA, 1)
		var records []kafkawire.Record
		for _, key := range []string{"", "k", "", ""}[:1+i%4] {
			k, p := payload(key)
			records = append(records, kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Key: k, Payload: p})
			if key != "" {
				held++
			}
		}
		raw, err := kafkawire.AppendBatch(nil, 0, records, -1, -1, -1)
		if err != nil {
			t.Fatal(err)
		}
		w.commit(1, fsm.AppendCommand(tpA, raw))
	}
	if err := w.visible(tpA, w.end(tpA)); err != nil {
		t.Fatal(err)
	}
	w.await("it is ready", func() bool { return w.applier.Ready(tpA, w.end(tpA)) })
	var at, keyed int64
	for _, b := range w.local.brokerLog(t, "a", 0) {
		if b.BaseOffset() != at {
			t.Fatalf("a batch at offset %d, want %d", b.BaseOffset(), at)
		}
		at = partlog.LastOffset(b) + 1
		if err := kafkawire.VisitRecords(b, 1<<20, func(r kafkawire.Record) bool {
			if string(r.Key) == "k" {
				keyed++
			}
			return true
		}); err != nil {
			t.Fatal(err)
		}
	}
	if at != w.end(tpA) || keyed != held {
		t.Errorf("the log ends at %d of %d with %d of %d records", at, w.end(tpA), keyed, held)
	}
	if refused == 0 || refused > 10 {
		t.Errorf("%d batches were refused: they are looked at once one was", refused)
	}
	w.await("nothing is held", func() bool { return w.applier.Status(1).QueuedBytes == 0 && w.applier.Status(1).QueuedBatches == 0 })
	w.restart()
	if err := w.visible(tpA, w.end(tpA)); err != nil {
		t.Fatal(err)
	}
}

// A copy that was compacted once may have offset gaps for ever, also after a restart and after the
// settings changed.
func TestCompactionMarkStays(t *testing.T) {
	w, weak := newScrubbed(t, 1, nil)
	w.open(1, 1, "a", 0)
	for range 8 {
		w.commit(1, w.appendCmd(tpA, 1, 10))
	}
	w.scrubbed()
	open := w.applier.topics.Opened(1)
	if w.applier.topics.Compacted(1) {
		t.Fatal("a new topic counts as compacted")
	}
	if err := w.applier.topics.NoteCompacted(open); err != nil {
		t.Fatal(err)
	}
	weak.set(func() {
		weak.batch = func(b kafkawire.Batch) kafkawire.Batch {
			if o := b.BaseOffset(); o == 2 || o == 3 {
				return nil
			}
			return b
		}
	})
	for range 2 {
		w.scrubbed()
		if s := w.applier.Scrub(); s.Findings > 0 || !w.applier.Ready(tpA, 8) || !w.applier.topics.Compacted(1) {
			t.Fatalf("%+v, compacted %v", s, w.applier.topics.Compacted(1))
		}
		w.restart()
	}
}
