package kafkawire

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// describeBatches names each batch by its offsets and its kind, and an incomplete last one as such.
func describeBatches(t *testing.T, records []byte) string {
	t.Helper()
	var all []string
	for len(records) > 0 {
		b, rest, err := ParseBatch(records)
		if err != nil {
			all = append(all, "incomplete")
			break
		}
		if !b.ChecksumOK() {
			t.Errorf("the batch at offset %d has a wrong checksum", b.BaseOffset())
		}

		kind := "records"
		commit, isMarker := b.Marker()
		switch {
		case isMarker && commit:
			kind = "commit"
		case b.IsFiller():
			kind = "filler"
		case b.Count() == 0 && b.IsTransactional():
			kind = "empty in a transaction"
		case b.Count() == 0:
			kind = "empty"
		}
		all = append(all, fmt.Sprintf("%s %d-%d", kind, b.BaseOffset(), b.Offsets().End-1))
		records = rest
	}
	return strings.Join(all, ", ")
}

func TestWithoutFillers(t *testing.T) {
	filler := func(base int64, count int32) []byte { return at(base, AppendFiller(nil, count, flatMinProducer, 2, 9)) }
	three := func(base int64) []byte { return at(base, plainBatch(3)) }
	inTransaction := filler(3, 2)
	MarkTransactional(inTransaction)
	masked := filler(3, 2)
	FlipProducer(masked, len(masked))

	for name, c := range map[string]struct {
		records [][]byte
		end     int64
		want    string
		next    int64
	}{
		"no filler":                {[][]byte{three(0), three(3)[:70]}, 9, "records 0-2, incomplete", 0},
		"between records":          {[][]byte{filler(0, 5000), three(5000), filler(5003, 4), three(5007)}, 5010, "records 5000-5002, records 5007-5009", 5007},
		"only fillers":             {[][]byte{filler(0, 5000), filler(5000, 2)}, 6000, "", 5002},
		"before an incomplete one": {[][]byte{filler(0, 2), three(2)[:70]}, 5, "", 2},
		"an incomplete filler":     {[][]byte{three(0), filler(3, 7)[:110]}, 10, "records 0-2", 0},
		"at the end of a segment":  {[][]byte{three(0), filler(3, 1)}, 5, "records 0-2", 4},
		"at the end of the log":    {[][]byte{three(0), filler(3, 1), filler(4, 9)}, 13, "records 0-2, commit 12-12", 4},
		"masked at the end":        {[][]byte{masked}, 5, "commit 4-4", 0},
		"emptied at the end":       {[][]byte{AppendEmptied(nil, filler(3, 2))}, 5, "commit 4-4", 0},
		"without transactions":     {[][]byte{three(0), at(3, AppendFiller(nil, 2, testApplier, 2, 9))}, 5, "records 0-2, empty 3-4", 0},
		"in an open transaction":   {[][]byte{inTransaction}, 5, "empty in a transaction 3-4", 0},
		"the cleaner's empty ones": {[][]byte{AppendEmptied(nil, three(0)), three(3), AppendEmptied(nil, three(6))}, 9, "records 3-5, empty 6-8", 3},
	} {
		const following = "the next partition"
		response := append(slices.Concat(c.records...), following...)
		shown, next := WithoutFillers(response[:len(response)-len(following)], LogEnd{Offset: c.end})
		if got := describeBatches(t, shown); got != c.want || next != c.next {
			t.Errorf("%s: %q and then offset %d, want %q and %d", name, got, next, c.want, c.next)
		}
		if !bytes.HasSuffix(response, []byte(following)) {
			t.Errorf("%s: it wrote beyond the records", name)
		}
	}
}

func TestEndForAClientThatReadsNoEmptyBatch(t *testing.T) {
	for producer, want := range map[int64]string{flatMinProducer: "records 0-2, commit 4-4", testApplier: "records 0-2"} {
		records := slices.Concat(at(0, plainBatch(3)), at(3, AppendFiller(nil, 2, producer, 0, 3)))
		shown, _ := WithoutFillers(records, LogEnd{Offset: 5, NoEmptyBatch: true})
		if got := describeBatches(t, shown); got != want {
			t.Errorf("producer %d: %q, want %q", producer, got, want)
		}
	}
}
