package restore

import (
	"testing"

	"lockstep/internal/replica/offsetgap"
)

// The broker's stand-in fails the test if it loads a segment that Kafka could not index.
func TestFilesWithTheLongestGap(t *testing.T) {
	for _, policy := range []string{"compact", "delete"} {
		t.Run(policy, func(t *testing.T) {
			if policy == "delete" && testing.Short() {
				t.Skip("long: it writes 800 MiB of fillers")
			}
			const next = 2 + offsetgap.Max
			s := newTestNode(t, backedUp{policy, 1, 0, next + 2, []int64{0, next}})
			if err := s.restore(); err != nil {
				t.Fatal(err)
			}

			log := s.broker.loaded[0]
			if last := log.Batches[len(log.Batches)-1]; log.Start != 0 || last.BaseOffset() != next || last.Count() != 2 {
				t.Errorf("the log starts at %d, and ends with %d records at %d", log.Start, last.Count(), last.BaseOffset())
			}
		})
	}
}
