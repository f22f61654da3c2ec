package standalone

import (
	"slices"
	"testing"
)

func TestTopicsWithReservedOffsetsAreFound(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil) // the broker's log is empty
		s := r.stateSoon()
		r.stop()
		r.stop = func() {}

		for reservedEnd, want := range map[int64][]string{0: nil, 1000: {"t"}} {
			topic := s.Topics["t"]
			topic.Reserved = []int64{reservedEnd}
			s.Topics["t"] = topic
			if got, err := WithReservedOffsets(r.t.Context(), r.toBroker, s); err != nil || !slices.Equal(got, want) {
				r.t.Errorf("with the offsets below %d reserved: %q, %v", reservedEnd, got, err)
			}
		}
	})
}
