package monitor

import (
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/proxy"
)

// Quorum implements proxy.Cluster. It is made from the nodes' announcements.
func (c *Monitor) Quorum() proxy.Quorum {
	announced := c.Announcements()
	leader, report := AnnouncedLeader(fsm.CatalogGroup, announced)
	q := proxy.Quorum{Leader: leader}
	if report == nil {
		return q
	}
	q.Term, q.Commit = report.Term, report.CommitIndex
	last := c.store.latest()
	for _, id := range slices.Sorted(maps.Keys(report.Servers)) {
		m := proxy.QuorumMember{Node: id}
		if a := last[id]; a != nil && int(fsm.CatalogGroup) < len(a.Groups) {
			m.Commit, m.LastAnnouncement = a.Groups[fsm.CatalogGroup].CommitIndex, a.receivedAt
			m.CaughtUp = m.Commit >= report.CommitIndex
		}
		if report.Servers[id] {
			q.Voters = append(q.Voters, m)
		} else {
			q.Observers = append(q.Observers, m)
		}
	}
	return q
}
