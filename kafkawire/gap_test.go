package kafkawire

import (
	"encoding/binary"
	"slices"
	"testing"
)

func TestGapFillerIsAFillerOfItsOwnKind(t *testing.T) {
	for _, count := range []int32{1, minCompressedFiller, 12345, MaxFillerCount} {
		gap := Batch(AppendGapFiller(nil, count, testApplier, 0, 0))
		ordinary := Batch(AppendFiller(nil, count, testApplier, 0, 0))
		if !gap.IsFiller() || !gap.IsGapFiller() || ordinary.IsGapFiller() {
			t.Errorf("%d records: the gap's is a filler: %t, and of a gap: %t; an ordinary one is of a gap: %t",
				count, gap.IsFiller(), gap.IsGapFiller(), ordinary.IsGapFiller())
		}

		next := int32(0)
		err := VisitRecords(gap, 1<<30, func(r Record) bool {
			if r.OffsetDelta != next || r.TimestampMs != 1 || string(r.Key) != "lockstep.filler" || r.Value != nil {
				t.Fatalf("%d records: record %d is %+v", count, next, r)
			}
			next++
			return true
		})
		if err != nil || next != count {
			t.Errorf("%d of %d records are read: %v", next, count, err)
		}
	}
}

func TestClientsBatchWithTheTimestampsOfAGapIsNoFiller(t *testing.T) {
	payload := []byte("\x02k\x02v\x00")
	raw, err := AppendBatch(nil, 0, []Record{{TimestampMs: 0, Payload: payload}, {TimestampMs: 1, Payload: payload}}, testApplier, 0, 0)
	if err != nil || Batch(raw).IsGapFiller() {
		t.Errorf("it is taken for a gap, or cannot be made: %v", err)
	}
}

func TestWhatClientsSeeOfAGapAtTheLogEnd(t *testing.T) {
	first := AppendGapFiller(nil, 10, testApplier, 0, 0)
	second := AppendGapFiller(nil, 10, testApplier, 0, 10)
	binary.BigEndian.PutUint64(second, 10)
	show := func(end LogEnd) Batch {
		shown, _ := WithoutFillers(slices.Concat(first, second), end)
		return shown
	}

	if b := show(LogEnd{Offset: 20}); len(b) != BatchHeaderLen || b.Count() != 0 || b.Offsets().End != 20 {
		t.Errorf("most clients get %x, want an empty batch that ends the log", b)
	}
	if b := show(LogEnd{Offset: 20, NeedsMarker: true}); len(b) == 0 || !b.IsControl() || !b.ChecksumOK() || b.BaseOffset() != 19 {
		t.Errorf("librdkafka gets %x, want a marker at the last offset", b)
	}
	if b := show(LogEnd{Offset: 20, NoEmptyBatch: true}); len(b) != 0 {
		t.Errorf("kafka-go gets %x", b)
	}
	if b := show(LogEnd{Offset: 21, NeedsMarker: true}); len(b) != 0 {
		t.Errorf("in front of a record, librdkafka gets %x", b)
	}
}
