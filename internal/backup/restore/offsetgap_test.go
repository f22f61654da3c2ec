package restore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/backup/format"
)

func TestPlansOfRelease140KeepTheirGap(t *testing.T) {
	for request, want := range map[string]int64{`{"topic":"t"}`: 0, `{"topic":"t","skip_offsets":1000}`: 1000} {
		dir := t.TempDir()
		text := fmt.Appendf(nil, `{"id":"1","node":1,"order":%s,"point":"p","topics":[{"id":1,"name":"t","partitions":2}],"room":-1}`, request)
		if err := os.WriteFile(filepath.Join(dir, FileName), append(checksumLine(text), text...), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := must(readPlan(dir)).Topics[0].skipped(1); got != want {
			t.Errorf("%s: the plan skips %d offsets", request, got)
		}
	}
}

func TestStoredPlanFixesTheGap(t *testing.T) {
	dir, skipped := t.TempDir(), []int64{7, 0, 1_000_000}
	if err := writePlan(dir, &Plan{Topics: []Topic{{Partitions: 3, Skipped: skipped}}}); err != nil {
		t.Fatal(err)
	}
	if got := must(readPlan(dir)).Topics[0].Skipped; !slices.Equal(got, skipped) {
		t.Errorf("got %v, want %v", got, skipped)
	}
}

func TestRestoredLogsDoNotEndInTheGap(t *testing.T) {
	for _, policy := range []string{"delete", "compact"} {
		for segments, want := range map[bool]string{true: "loaded from 0: 0+2", false: "produced: 0+2"} {
			s := newTestNode(t, backedUp{policy: policy, partitions: 2, end: 2, batches: []int64{0}})
			s.plan.Topics[0].Skipped = []int64{500, 500}
			s.restart(segments)
			s.expect(want)
			if got := s.adopted(); !slices.Equal(got.Ends, []int64{2, 2}) || !slices.Equal(got.FirstNew, []int64{502, 502}) {
				t.Errorf("the logs end at %v, and continue at %v", got.Ends, got.FirstNew)
			}
		}
	}
}

// lastAdoption remembers the topic that a restore adopts.
type lastAdoption struct {
	Adopter
	restored *adopt.Restored
}

func (a lastAdoption) AdoptRestored(_ context.Context, t adopt.Restored) error {
	*a.restored = t
	return nil
}

func (s *testNode) adopted() (restored adopt.Restored) {
	s.t.Helper()
	s.plan.Point = s.sources[0].Chain[0].String()
	s.cfg.Adopter = lastAdoption{s.cfg.Adopter, &restored}
	if err := s.adopt(s.t.Context(), s.plan.Topics[0]); err != nil {
		s.t.Fatal(err)
	}
	return restored
}

func TestRestoreOfRelease150ResumesInsideItsGap(t *testing.T) {
	s := newTestNode(t, backedUp{policy: "delete", partitions: 1, end: 200, batches: []int64{0}})
	s.restart(false)
	s.expect("produced: 0+2 [2+198]")

	// The point ends at offset 2, so the fillers are the beginning of the gap.
	s.state.Partitions[s.plan.Topics[0].tp(0)] = format.Partition{End: 2, StoredEnd: 2, Run: 1, FullyStored: true}
	s.plan.Topics[0].Skipped = []int64{500}
	if err := s.restore(); err != nil {
		t.Fatal(err)
	}
	if got := s.adopted(); !slices.Equal(got.Ends, []int64{200}) || !slices.Equal(got.FirstNew, []int64{502}) {
		t.Errorf("the log ends at %v, and continues at %v", got.Ends, got.FirstNew)
	}
}

func TestRestoredOffsetsEndWithTheLog(t *testing.T) {
	at := format.GroupTP{Group: "shop", Topic: 1}
	s := &format.State{Partitions: map[format.TP]format.Partition{at.TP: {End: 100, ReservedEnd: 1000}},
		Offsets: map[format.GroupTP]format.Offset{at: {Offset: 150}}, ShareOffsets: map[format.GroupTP]int64{at: 160}}
	if got := committedOffsets(s)[1]; got[0].Offset != 100 || got[1].Offset != 100 {
		t.Errorf("the offsets are %+v", got)
	}
}

func TestGapThatCannotBeReservedIsRefused(t *testing.T) {
	p := &Plan{Topics: []Topic{{Name: "t", Partitions: 1, Skipped: []int64{fsm.MaxReservedOffsets + 1}}}}
	if err := p.noteFirstNewOffsets(new(format.State)); err == nil {
		t.Error("the plan is accepted, although its adoption would be rejected")
	}
}

func TestGroupsStartAtTheBeginningOfAddedPartitions(t *testing.T) {
	offsets := []fsm.AdoptedOffset{{Group: []byte("shop"), Offset: 5}, {Group: []byte("shop"), Partition: 1, Offset: 6},
		{Group: []byte("jobs"), Offset: 7, Share: true}}
	var got []string
	for _, o := range withAddedPartitions(offsets, 2, 3) {
		got = append(got, fmt.Sprintf("%s %d %d %v", o.Group, o.Partition, o.Offset, o.Share))
	}
	if want := []string{"shop 0 5 false", "shop 1 6 false", "jobs 0 7 true", "shop 2 0 false", "jobs 2 0 true"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
