package monitor

import (
	"slices"

	"lockstep/fsm"
)

// HasCompleteReplica reports whether a running broker is known to have a complete replica of a partition. Any goroutine.
func (m *Monitor) HasCompleteReplica(tp fsm.TP) bool {
	g := m.GroupOf(tp.Topic, tp.Partition)
	return g != nil && hasCompleteReplica(m.Announcements(), g.ID, tp)
}

// hasCompleteReplica needs positive evidence, not just that tp is not listed as offline: a lagging node may not know the partition yet,
// and the offline list is capped, so it may omit the partition.
func hasCompleteReplica(announced map[int32]*Announcement, group uint32, tp fsm.TP) bool {
	var leader GroupReport
	for _, a := range announced {
		if g := &a.Groups[group]; g.Leading && g.Term >= leader.Term {
			leader = *g
		}
	}
	for _, a := range announced {
		switch rep := &a.Groups[group]; {
		case !leader.Leading, !a.Broker.Up, rep.Role == RoleAway, rep.offline(tp), slices.Contains(rep.NotReady, tp):
		case rep.Leading && rep.Term == leader.Term, rep.BrokerIndex >= leader.AppliedIndex && len(rep.Offline) < maxOffline:
			return true
		}
	}
	return false
}
