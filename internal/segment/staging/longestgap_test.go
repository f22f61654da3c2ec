package staging

import (
	"bytes"
	"math"
	"testing"

	"lockstep/internal/replica/offsetgap"
	"lockstep/internal/segment"
	"lockstep/kafkawire"
)

// Partition 0 has the gap as fillers, which are emptied to keep the test small. Partition 1 has it as a hole.
func TestLongestGapIsLoaded(t *testing.T) {
	run(t, func(r *rig) {
		const next = 1 + offsetgap.Max
		emptied := kafkawire.AppendEmptied(nil, kafkawire.AppendGapFiller(nil, kafkawire.MaxFillerCount, 1<<61, 0, 0))
		l := r.write(0, 10, 0)
		for l.End()+kafkawire.MaxFillerCount <= next {
			b := bytes.Clone(emptied)
			segment.Place(b, l.End())
			r.check(appendTo(l, b))
			r.want[0] = append(r.want[0], b)
		}
		r.write(0, 10, next)
		r.write(1, 10, 0, next)

		for partition := range int32(2) {
			for _, s := range r.log(partition).segments {
				if s.End-1-s.Base > math.MaxInt32 {
					r.Errorf("partition %d has a segment with the offsets from %d to %d", partition, s.Base, s.End)
				}
			}
		}
		r.seal()
		r.finish()
	})
}
