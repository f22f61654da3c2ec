package monitor

import (
	"slices"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
)

// A placement assigns a Raft group to a subset of the nodes. On the other nodes the group's Raft instance is idle: it gets no
// entries and grants no votes. Those nodes learn the group's leader only from announcements.

// Away says whether this node does not hold the group. Any goroutine.
func (m *Monitor) Away(g *raftnode.Group) bool {
	if m.node.Placements()[g.ID] == nil {
		return false
	}
	announced := m.Announcements()
	return m.AwayFrom(g, announced)
}

// AwayFrom is Away for a group with a placement. It trusts the leader's list of servers. Without a leader it falls back to the
// local Raft configuration, which may have missed this node's removal.
func (m *Monitor) AwayFrom(g *raftnode.Group, announced map[int32]*announce.Announcement) bool {
	if g.Leading.Get() != nil {
		return false
	}
	if _, report := announce.AnnouncedLeader(g.ID, announced); report != nil && len(report.Servers) > 0 {
		_, in := report.Servers[m.cfg.Self]
		return !in
	}
	return !slices.ContainsFunc(g.Servers(), func(s raftnode.Server) bool { return s.Node == m.cfg.Self })
}
