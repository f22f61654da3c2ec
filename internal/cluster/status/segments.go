package status

import (
	"fmt"

	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// minSegmentSavings is how many seconds segment files must save before status suggests enabling recovery.write_segments.
const minSegmentSavings = 300

// addSegments reports why a node copies with Produce requests, and how much longer that takes. Such a copy is as safe as one with
// segment files, so the finding is only a warning.
func (s *Cluster) addSegments(n *Node) {
	r := n.Segments
	if r == nil || r.Expected() {
		return
	}

	why := r.Reason
	if !r.Enabled {
		if r.ProduceSeconds-r.SegmentsSeconds < minSegmentSavings {
			return
		}
		why = "recovery.write_segments is off"
	}

	cost := fmt.Sprintf("the remaining data takes about %s instead of %s", progress.Estimate(r.ProduceSeconds), progress.Estimate(r.SegmentsSeconds))
	if r.ProduceSeconds < r.SegmentsSeconds+1 {
		records := copytime.Work{Bytes: 100 << 30}
		fillers := copytime.Work{Fillers: 1e9}
		cost = fmt.Sprintf("100 GiB take about %s instead of %s, and every billion offsets without a record %s more",
			progress.Estimate(records.ByProduce().Seconds()), progress.Estimate(records.AsSegments().Seconds()), progress.Estimate(fillers.ByProduce().Seconds()))
	}

	s.add(finding.New(finding.SlowCopies, "node %d copies by Produce, not as segment files: %s; %s", n.ID, why, cost).At(n.ID))
}
