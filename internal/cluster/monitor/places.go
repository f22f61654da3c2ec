package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// If the catalog has a placement for a group, only the nodes in it hold the group. On the other
// nodes the group's Raft instance is idle: it gets no entries and grants no votes. They know
// the group's leader from announcements only.

// RoleAway is the role of a node that does not hold the group.
const RoleAway = "away"

// Away says whether this node does not hold the group. Any goroutine.
func (c *Monitor) Away(g *raftnode.Group) bool {
	if c.node.Placements()[g.ID] == nil {
		return false
	}
	announced := c.Announcements()
	return c.awayFrom(g, announced)
}

// awayFrom is Away for a group with a placement. The leader's announcement counts. Without a
// leader the node's own Raft must do, although it may have missed its removal.
func (c *Monitor) awayFrom(g *raftnode.Group, announced map[int32]*Announcement) bool {
	if g.Leading.Get() != nil {
		return false
	}
	if _, report := AnnouncedLeader(g.ID, announced); report != nil && len(report.Servers) > 0 {
		_, in := report.Servers[c.cfg.Self]
		return !in
	}
	return !slices.ContainsFunc(g.Servers(), func(s raftnode.Server) bool { return s.Node == c.cfg.Self })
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

// limitReplicas picks as many of a partition's replicas as its topic was created with; 0 stands
// for all. Kafka's tools compare the two numbers. The result only depends on the leader: it is
// the preferred leader and those after it, and always contains the leader.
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
