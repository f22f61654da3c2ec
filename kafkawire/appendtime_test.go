package kafkawire

import (
	"encoding/binary"
	"slices"
	"testing"
)

func TestWhichBatchesLostTheirAppendTime(t *testing.T) {
	at := func(ms ...int64) []Record {
		records := textRecords(len(ms), false)
		for i := range records {
			records[i].TimestampMs = ms[i]
		}
		return records
	}
	all, notFirst := func(int) bool { return true }, func(i int) bool { return i > 0 }
	flagged := func(b Batch, attribute uint16) Batch {
		b.patch(offAttributes, binary.BigEndian.AppendUint16(nil, uint16(b.Attributes())|attribute))
		return b
	}
	for name, c := range map[string]struct {
		b    Batch
		lost bool
	}{
		"a record was removed":        {cleaned(t, codecGzip, at(partMs, partMs, partMs), notFirst), true},
		"it has a tombstone":          {flagged(cleaned(t, codecNone, at(partMs), all), attrDeleteHorizon), true},
		"the cleaner left it alone":   {cleaned(t, codecNone, at(partMs, partMs), all), false},
		"the producer's times":        {cleaned(t, codecNone, at(partMs, partMs, partMs+1), notFirst), false},
		"the first one is the newest": {cleaned(t, codecLZ4, at(partMs, partMs, partMs-1, partMs), notFirst), false},
		"no times":                    {cleaned(t, codecNone, at(-1, -1), notFirst), false},
		"a marker":                    {flagged(cleaned(t, codecNone, at(partMs), all), attrDeleteHorizon|attrControl), false},
	} {
		records := slices.Concat(c.b, c.b, c.b[:70])
		ShowLostAppendTime(records)
		for _, b := range []Batch{records[:len(c.b)], records[len(c.b) : 2*len(c.b)]} {
			if b.TimestampTypeAppend() != c.lost || !b.ChecksumOK() {
				t.Errorf("%s: attributes %#x, checksum right: %v", name, b.Attributes(), b.ChecksumOK())
			}
		}
	}
}
