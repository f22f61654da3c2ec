package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// A placement assigns a Raft group to a subset of the nodes. On the other nodes the group's Raft instance is idle: it gets no
// entries and grants no votes. Those nodes learn the group's leader only from announcements.

// RoleAway is the role of a node that does not hold the group.
const RoleAway = "away"

// Away says whether this node does not hold the group. Any goroutine.
func (m *Monitor) Away(g *raftnode.Group) bool {
	if m.node.Placements()[g.ID] == nil {
		return false
	}
	announced := m.Announcements()
	return m.awayFrom(g, announced)
}

// awayFrom is Away for a group with a placement. It trusts the leader's list of servers. Without a leader it falls back to the
// local Raft configuration, which may have missed this node's removal.
func (m *Monitor) awayFrom(g *raftnode.Group, announced map[int32]*Announcement) bool {
	if g.Leading.Get() != nil {
		return false
	}
	if _, report := AnnouncedLeader(g.ID, announced); report != nil && len(report.Servers) > 0 {
		_, in := report.Servers[m.cfg.Self]
		return !in
	}
	return !slices.ContainsFunc(g.Servers(), func(s raftnode.Server) bool { return s.Node == m.cfg.Self })
}

// AnnouncedLeader returns the node that announces itself as leader with the highest term, -1 if
// none does.
func AnnouncedLeader(group uint32, announced map[int32]*Announcement) (leader int32, report *GroupReport) {
	leader = -1
	for id, a := range announced {
		if a.Stopping || int(group) >= len(a.Groups) {
			continue
		}
		if rep := &a.Groups[group]; rep.Leading && (report == nil || rep.Term > report.Term) {
			leader, report = id, rep
		}
	}
	return leader, report
}

// PlacedReplicas returns the nodes among shown that hold a group: the voters that its leader
// reports or, without a report, the placed nodes.
func PlacedReplicas(p *fsm.Placement, report *GroupReport, shown []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(shown), func(id int32) bool {
		if report != nil && len(report.Servers) > 0 {
			return !report.Servers[id]
		}
		return !p.Includes(id)
	})
}

// preferredFirst rotates a group's replicas so that its preferred leader comes first. Kafka's
// clients and tools take the first replica for the preferred leader.
func preferredFirst(replicas []int32, group int) []int32 {
	if len(replicas) == 0 {
		return replicas
	}
	preferred := group % len(replicas)
	return slices.Concat(replicas[preferred:], replicas[:preferred])
}

// limitReplicas cuts the replica list to the topic's replication factor (0: all), because Kafka's tools compare the two. It
// keeps the first replicas, starting with the preferred leader, and always includes the current leader.
func limitReplicas(replicas []int32, number int, leader int32) []int32 {
	if number <= 0 || number >= len(replicas) {
		return replicas
	}
	out := slices.Clone(replicas[:number])
	if leader >= 0 && !slices.Contains(out, leader) {
		out[number-1] = leader
	}
	return out
}
