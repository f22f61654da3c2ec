package fillers

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"lockstep/internal/replica/offsetgap"
	"lockstep/internal/segment"
	"lockstep/kafkawire"
)

// longestGap returns the fillers of the longest gap. They are emptied, as the cleaner does it, because they would take 800 MiB.
func longestGap(from int64) (batches [][]byte) {
	full := kafkawire.AppendEmptied(nil, kafkawire.AppendGapFiller(nil, kafkawire.MaxFillerCount, applier, 0, 0))
	offset, end := from, from+offsetgap.Max
	for ; offset+kafkawire.MaxFillerCount < end; offset += kafkawire.MaxFillerCount {
		batches = append(batches, at(offset, bytes.Clone(full)))
	}
	return append(batches, at(offset, kafkawire.AppendGapFiller(nil, int32(end-offset), applier, 0, 0)))
}

// asSegments rolls a log only where Kafka must.
func asSegments(batches [][]byte) map[string][]byte {
	files, base := make(map[string][]byte), int64(0)
	for _, b := range batches {
		if segment.LastOffset(b)-base > math.MaxInt32 {
			base = kafkawire.Batch(b).BaseOffset()
		}
		name := "t-0/" + segment.FileName(base, segment.LogSuffix)
		files[name] = append(files[name], b...)
	}
	return files
}

// load returns a log's batches. It fails unless the log starts at 0, and every segment has batches that Kafka can index.
func load(t *testing.T, dir string) (batches [][]byte) {
	paths, _ := filepath.Glob(filepath.Join(dir, "t-0", "*"+segment.LogSuffix))
	for i, path := range paths {
		base, _ := segment.BaseOffset(path)
		raw, err := os.ReadFile(path)
		if err != nil || len(raw) == 0 || i == 0 && base != 0 {
			t.Fatalf("segment %d begins at offset %d, and has %d bytes: %v", i, base, len(raw), err)
		}
		for len(raw) > 0 {
			var b kafkawire.Batch
			if b, raw, err = kafkawire.ParseBatch(raw); err != nil || !b.ChecksumOK() {
				t.Fatalf("the segment at %d has an invalid batch: %v", base, err)
			}
			if b.BaseOffset() < base || segment.LastOffset(b)-base > math.MaxInt32 {
				t.Fatalf("the segment at %d has offset %d", base, segment.LastOffset(b))
			}
			batches = append(batches, b)
		}
	}
	return batches
}

func TestLongestGapLeavesValidSegments(t *testing.T) {
	first, next, gap := recordAt(t, 0), recordAt(t, 1+offsetgap.Max), longestGap(1)
	start := segment.Marker(0, written.UnixMilli(), applier, 0)

	for name, c := range map[string]struct{ log, want [][]byte }{
		"between records": {slices.Concat([][]byte{first}, gap, [][]byte{next}), [][]byte{first, next}},
		"at the start":    {append(longestGap(0), next), [][]byte{start, next}},
		"at the end":      {slices.Concat([][]byte{first}, gap), [][]byte{first, kafkawire.AppendEmptied(nil, gap[len(gap)-1])}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := logDirWith(t, asSegments(c.log))
			for range 2 {
				if _, err := Remove(t.Context(), dir, func(int, int) {}); err != nil {
					t.Fatal(err)
				}
				if got := load(t, dir); !slices.EqualFunc(got, c.want, bytes.Equal) {
					t.Fatalf("the log has %x, want %x", got, c.want)
				}
			}
		})
	}
}
