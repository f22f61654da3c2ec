package kafkawire

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func withCertainMark(b Batch) Batch {
	b.SetCertainMark(true)
	return b
}

// withAppendTime returns a marked batch of a topic with LogAppendTime.
func withAppendTime(t testing.TB, ms int64) Batch {
	b, rejection := CheckProduce(plainBatch(3), Limits{AppendTimeMs: ms})
	if rejection != nil {
		t.Fatal(rejection)
	}
	return withCertainMark(b)
}

// mergedWithMarks merges one part for each mark.
func mergedWithMarks(t testing.TB, marks ...bool) Batch {
	var parts []*Part
	for _, mark := range marks {
		p := noisePart(t, codecNone, partMs, 2, 10, Limits{MaxMergedBytes: MaxMergedBytes})
		p.Batch.SetCertainMark(mark)
		parts = append(parts, p)
	}
	b, err := AppendMerged(nil, parts)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestIsCertain(t *testing.T) {
	changed := func(b Batch, at int, bits byte) Batch {
		b[at] ^= bits
		return withCertainMark(reseal(b))
	}
	wrongChecksum := withCertainMark(plainBatch(3))
	wrongChecksum[offCRC]++
	skipping := testRecords(2)
	skipping[1].OffsetDelta++

	for name, c := range map[string]struct {
		batch Batch
		want  bool
	}{
		"marked":                       {withCertainMark(plainBatch(3)), true},
		"LogAppendTime":                {withAppendTime(t, baseMs), true},
		"merged from marked parts":     {mergedWithMarks(t, true, true), true},
		"merged with an unmarked part": {mergedWithMarks(t, true, false), false},
		"not marked":                   {plainBatch(3), false},
		"empty":                        {nil, false},
		"part of a header":             {withCertainMark(plainBatch(3))[:BatchHeaderLen-1], false},
		"cut short":                    {withCertainMark(plainBatch(3))[:BatchHeaderLen+5], false},
		"two batches":                  {append(withCertainMark(plainBatch(1)), plainBatch(1)...), false},
		"compressed":                   {withCertainMark(buildBatch(codecGzip, 3, kgoCompress(t, kgo.GzipCompression(), encodeRecords(testRecords(3))))), false},
		"transactional":                {changed(plainBatch(3), offAttributes+1, attrTransactional), false},
		"control":                      {changed(plainBatch(3), offAttributes+1, attrControl), false},
		"the broker's timestamp type":  {changed(plainBatch(3), offAttributes+1, attrLogAppendTime), false},
		"wrong checksum":               {wrongChecksum, false},
		"wrong max timestamp":          {changed(plainBatch(3), offMaxTimestamp+7, 0x40), false},
		"wrong append time":            {changed(withAppendTime(t, baseMs), offMaxTimestamp+7, 0x40), false},
		"negative append time":         {withAppendTime(t, -5), false},
		"a missing record":             {withCertainMark(buildBatch(codecNone, 3, encodeRecords(testRecords(2)))), false},
		"a skipped offset":             {withCertainMark(buildBatch(codecNone, 2, encodeRecords(skipping))), false},
	} {
		if got := c.batch.IsCertain(); got != c.want {
			t.Errorf("%s: IsCertain returns %t, want %t", name, got, c.want)
		}
	}
}

func TestCertainMarkChangesOnlyTheLeaderEpoch(t *testing.T) {
	b := withCertainMark(plainBatch(3))
	if epoch := int32(binary.BigEndian.Uint32(b[offLeaderEpoch:])); epoch >= -1 || !b.ChecksumOK() {
		t.Errorf("the mark %d may be a leader epoch, or has changed what the checksum covers", epoch)
	}

	b.SetCertainMark(false)
	if !bytes.Equal(b, plainBatch(3)) {
		t.Errorf("without its mark the batch is %x", b)
	}
}

// FuzzIsCertain checks that IsCertain neither panics nor modifies a batch, and that CheckProduce returns a certain batch unchanged.
func FuzzIsCertain(f *testing.F) {
	for _, b := range []Batch{nil, plainBatch(1), plainBatch(3), withAppendTime(f, baseMs), mergedWithMarks(f, true, true)} {
		f.Add([]byte(b), true)
		f.Add([]byte(b), false)
	}
	f.Fuzz(func(t *testing.T, in []byte, correct bool) {
		b := Batch(slices.Clone(in))
		if correct && len(b) >= BatchHeaderLen { // few random inputs would get past the length, the mark and the checksum
			binary.BigEndian.PutUint32(b[offLength:], uint32(len(b)-batchPrefixLen))
			withCertainMark(reseal(b))
		}
		before := slices.Clone(b)
		certain := b.IsCertain()
		if !bytes.Equal(b, before) {
			t.Fatalf("IsCertain has changed %x to %x", before, b)
		}
		if !certain {
			return
		}

		var lim Limits
		if uint16(b.Attributes())&attrLeaderTime != 0 {
			lim.AppendTimeMs = b.MaxTimestamp()
		}
		got, rejection := CheckProduce(b, lim)
		if rejection != nil || !bytes.Equal(got, before) || !before.MayBeCertain() {
			t.Errorf("%x is certain, but CheckProduce returns %x, %v", before, got, rejection)
		}
	})
}
