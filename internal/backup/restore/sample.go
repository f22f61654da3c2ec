package restore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/kafkawire"
)

// Small batches take much longer to write than their size suggests, and the objects' headers do not count batches. A plan
// therefore samples one frame of each of its largest topics.
const (
	maxSampledTopics = 32
	minSampledBytes  = 1 << 20
)

// sample is a frame of a topic.
type sample struct {
	point archive.Point
	frame int // the frame's index in the point's object
	bytes int64
}

func estimateBatches(ctx context.Context, a *archive.Archive, samples map[*Topic]sample) {
	largest := slices.SortedFunc(maps.Keys(samples), func(a, b *Topic) int { return cmp.Compare(b.Bytes, a.Bytes) })
	for _, t := range largest[:min(len(largest), maxSampledTopics)] {
		if t.Bytes >= minSampledBytes {
			s := samples[t]
			t.Batches = int64(float64(len(s.batches(ctx, a))) * float64(t.Bytes) / float64(s.bytes))
		}
	}
}

// batches returns the frame's batches, or none if the frame cannot be read; the restore reports that error later.
func (s sample) batches(ctx context.Context, a *archive.Archive) (all []kafkawire.Batch) {
	frame := -1
	newFilter := func(*format.Object) func(uint64) bool {
		return func(uint64) bool {
			frame++
			return frame == s.frame
		}
	}

	for f, err := range a.Frames(ctx, []archive.Point{s.point}, newFilter) {
		if err != nil {
			return nil
		}
		for _, section := range f.Sections {
			all = append(all, section.Batches...)
		}
	}
	return all
}
