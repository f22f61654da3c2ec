package clientview

import (
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/proxy"
)

// Quorum implements proxy.Cluster. It is made from the nodes' announcements.
func (pb *Publisher) Quorum() proxy.Quorum {
	announced := pb.monitor.Announcements()
	leader, report := announce.AnnouncedLeader(fsm.CatalogGroup, announced)
	q := proxy.Quorum{Leader: leader}
	if report == nil {
		return q
	}
	q.Term = report.Term
	q.Commit = report.CommitIndex
	last := pb.monitor.LastAnnouncements()
	for _, id := range slices.Sorted(maps.Keys(report.Servers)) {
		member := proxy.QuorumMember{Node: id}
		if a := last[id]; a != nil && int(fsm.CatalogGroup) < len(a.Groups) {
			member.Commit = a.Groups[fsm.CatalogGroup].CommitIndex
			member.LastAnnouncement = a.Receipt.At
			member.CaughtUp = member.Commit >= report.CommitIndex
		}
		if report.Servers[id] {
			q.Voters = append(q.Voters, member)
		} else {
			q.Observers = append(q.Observers, member)
		}
	}
	return q
}
