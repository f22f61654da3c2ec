package doctor

import (
	"errors"
	"testing"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/copytime"
)

func TestTimeToCopySaysWhatItAssumes(t *testing.T) {
	half := ScannedTopic{Bytes: 250 << 30, Batches: 1e9, Fillers: 1e11, Partitions: 5000}
	whole := copytime.Work{Bytes: 500 << 30, Batches: 2e9, Fillers: 2e11, Partitions: 10_000}

	for want, m := range map[string]Migration{
		whole.BothWays(0) + ", on a small machine":                 {Topics: []ScannedTopic{half, half}},
		"about 4.4 h as segment files, or 4.4 h by Produce, at 32": {Topics: []ScannedTopic{{Bytes: 500 << 30}}, CopyRate: 32 << 20},
	} {
		has(t, m.checkCopyTime(), OK, want)
	}

	unread := &Migration{Topics: []ScannedTopic{{Name: "a", Err: errors.New("denied")}}}
	has(t, unread.checkCopyTime(), Unknown, "is not known, because topic a was not")
}

func TestSegmentFindings(t *testing.T) {
	young, old := &copytime.Work{Bytes: 1 << 30}, &copytime.Work{Bytes: 1 << 30, Fillers: 1e12}
	for _, tc := range []struct {
		facts    segmentState
		severity Severity
		says     string
	}{
		{segmentState{}, OK, "says how to allow them"},
		{segmentState{work: young}, OK, young.BothWays(0)},
		{segmentState{work: old}, Warning, "recovery.write_segments is off"},
		{segmentState{isAllowed: true, work: old}, OK, "the node tests at run time"},
		{segmentState{isAllowed: true, lacksLogDirs: true}, Warning, "are not found"},
		{segmentState{isAllowed: true, nodeReport: &announce.SegmentsReport{}}, Warning, "the node runs with false"},
		{segmentState{isAllowed: true, nodeReport: &announce.SegmentsReport{Enabled: true, Reason: "read-only"}}, Warning, "by Produce: read-only"},
		{segmentState{isAllowed: true, nodeReport: &announce.SegmentsReport{Enabled: true, Usable: true}}, OK, "writes new replicas as segment files"},
	} {
		has(t, tc.facts.findings(), tc.severity, tc.says)
	}
}
