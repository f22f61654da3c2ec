package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"lockstep/fsm"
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

func TestSegmentFilesEndInTheGap(t *testing.T) {
	for policy, want := range map[string]string{"delete": "loaded from 0: 0+2 [2+500]", "compact": "loaded from 0: 0+2 [501+1]"} {
		s := newTestNode(t, backedUp{policy: policy, partitions: 2, start: 10, end: 12, batches: []int64{10}})
		s.plan.Topics[0].Skipped = []int64{500, 500}
		s.expect(want)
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
