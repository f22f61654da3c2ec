package status

import (
	"fmt"

	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// worthSaying is how many seconds segment files must save before status suggests them to an owner who has not allowed them.
const worthSaying = 300

// addSegments says why a node copies by Produce, and what that costs. Such a copy is as safe, so it is only a warning.
func (s *Cluster) addSegments(n *Node) {
	r := n.Segments
	if r == nil || r.Expected() {
		return
	}

	why := r.Reason
	if !r.Enabled {
		if r.ProduceSeconds-r.SegmentsSeconds < worthSaying {
			return
		}
		why = "recovery.write_segments is off"
	}

	cost := fmt.Sprintf("the remaining data takes about %s instead of %s", progress.Estimate(r.ProduceSeconds), progress.Estimate(r.SegmentsSeconds))
	if r.ProduceSeconds < r.SegmentsSeconds+1 {
		records, fillers := copytime.Work{Bytes: 100 << 30}, copytime.Work{Fillers: 1e9}
		cost = fmt.Sprintf("100 GiB take about %s instead of %s, and every billion offsets without a record %s more",
			progress.Estimate(records.ByProduce().Seconds()), progress.Estimate(records.AsSegments().Seconds()), progress.Estimate(fillers.ByProduce().Seconds()))
	}

	s.add(finding.New(finding.SlowCopies, "node %d copies by Produce, not as segment files: %s; %s", n.ID, why, cost).At(n.ID))
}
