package status

import (
	"fmt"

	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
)

// gapsInProgress returns a clause on the gaps that brokers are writing, or "". No broker has the first record after a long gap for
// minutes, although nothing is damaged.
func (s *Cluster) gapsInProgress() string {
	left := make(map[int32]int64)
	var most copytime.Work
	for _, g := range s.Groups {
		for _, r := range g.Members {
			left[r.Node] += r.GapOffsets
			most.Fillers = max(most.Fillers, left[r.Node])
		}
	}
	if most.Fillers == 0 {
		return ""
	}
	return fmt.Sprintf(". The brokers are still writing the gap in the offsets that a recovery or a restore has left, which takes about %s more. "+
		"Wait for that, and act only if this problem remains", progress.Estimate(most.ByProduce().Seconds()))
}
