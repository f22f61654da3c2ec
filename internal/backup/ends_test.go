package backup

import (
	"testing"

	"lockstep/fsm"
)

func TestNewestEndsIncludeTheRecoveryOfAnotherNode(t *testing.T) {
	s := newEndsStore(t)
	s.point(oldFolder, 10, 1, 100, 200)
	s.point(oldFolder+".recovered-00000000000000aa", 5, 1, 9_000_000, 9_000_000) // an earlier drill
	s.point(oldFolder+".recovered-00000000000000bb", 50, 1, 1_000_100, 150)
	s.point(newFolder, 60, 1, 8_000_000, 8_000_000) // its topic ids are unrelated

	ends, err := NewestEnds(t.Context(), s.archive, "prod", &fsm.Catalog{TopicSeed: 1}, second(20))
	if err != nil {
		t.Fatal(err)
	}
	for partition, want := range []int64{1_000_100, 200} {
		if got := ends[fsm.TP{Topic: 1, Partition: int32(partition)}]; got != want {
			t.Errorf("partition %d ends at offset %d, want %d", partition, got, want)
		}
	}
}
