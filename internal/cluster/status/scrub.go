package status

import (
	"fmt"

	"lockstep/internal/cluster/monitor"
)

// addScrub warns of a node whose scrub does not get through its logs.
func (s *Cluster) addScrub(id int32, r *monitor.RecoveryReport) {
	if r == nil || !r.Scrub.Overdue {
		return
	}

	const day = 24 * 60 * 60
	s.Warnings = append(s.Warnings, fmt.Sprintf("node %d has a partition that its scrub has not read in full for %d days, so damage may go unnoticed: "+
		"raise recovery.scrub_bytes_per_second", id, r.Scrub.OldestPassSeconds/day))
}
