package status

import (
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

// addScrub warns if a node's scrub is too slow to read all of its broker's logs.
func (s *Cluster) addScrub(id int32, r *announce.RecoveryReport) {
	if r == nil || !r.Scrub.Overdue {
		return
	}

	const day = 24 * 60 * 60
	s.add(finding.New(finding.ScrubOverdue, "node %d has a partition that its scrub has not read in full for %d days, so damage may go unnoticed",
		id, r.Scrub.OldestPassSeconds/day).At(id))
}
