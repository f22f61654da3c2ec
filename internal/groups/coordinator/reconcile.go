package coordinator

import (
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// reconcile moves a member towards its target assignment, and records the epoch in which it got each partition.
func (g *modernGroup) reconcile(m *consumers.ModernMember, targetEpoch int32, topics *Topics, changed bool, owned []fsm.TP) {
	before := *m
	g.updateAssignment(m, targetEpoch, topics, changed, owned)
	m.AssignedEpochs = nil
	for _, tp := range slices.Concat(m.Assigned, m.Revoking) {
		epoch, had := before.OwnedSince(tp)
		if !had {
			epoch = m.Epoch
		}
		m.AssignedEpochs = append(m.AssignedEpochs, epoch)
	}
}

// updateAssignment makes one step of the reconciliation. The member must first revoke the partitions that are not in its target
// assignment, and keeps its member epoch until it has. It then moves to the target epoch, and gets the partitions that no other member
// owns. owned are the partitions that the heartbeat reports, or nil if it omits them. changed is true if the member's subscription is new.
func (g *modernGroup) updateAssignment(m *consumers.ModernMember, targetEpoch int32, topics *Topics, changed bool, owned []fsm.TP) {
	subscribed := func(tp fsm.TP) bool { return g.kind.subscribesTo(topics, m, tp) }
	released := func(partitions []fsm.TP) bool {
		return len(partitions) == 0 || owned != nil && !overlap(owned, partitions)
	}
	if !released(m.Revoking) {
		if changed {
			lost := filter(m.Assigned, func(tp fsm.TP) bool { return !subscribed(tp) })
			m.Assigned = without(m.Assigned, lost)
			m.Revoking = union(m.Revoking, lost)
		}
		return
	}
	if len(m.Revoking) == 0 && !m.AwaitsPartitions && m.Epoch == targetEpoch && !changed {
		return
	}
	wanted := filter(m.Target, subscribed)
	kept := filter(m.Assigned, func(tp fsm.TP) bool { return contains(wanted, tp) })
	if lost := without(m.Assigned, kept); !released(lost) {
		m.Assigned = kept
		m.Revoking = lost
		return
	}
	free := filter(without(wanted, kept), func(tp fsm.TP) bool { return g.isFree(m, tp) })
	m.Assigned = union(kept, free)
	m.Revoking = nil
	m.AwaitsPartitions = len(m.Assigned) < len(wanted)
	if m.Epoch != targetEpoch {
		m.PreviousEpoch = m.Epoch
		m.Epoch = targetEpoch
	}
}

// The following functions take and return sorted partitions.

func contains(all []fsm.TP, tp fsm.TP) bool {
	_, ok := slices.BinarySearchFunc(all, tp, fsm.TP.Compare)
	return ok
}

func overlap(a, b []fsm.TP) bool {
	return slices.ContainsFunc(a, func(tp fsm.TP) bool { return contains(b, tp) })
}

func filter(all []fsm.TP, keep func(fsm.TP) bool) []fsm.TP {
	return slices.DeleteFunc(slices.Clone(all), func(tp fsm.TP) bool { return !keep(tp) })
}

func without(all, some []fsm.TP) []fsm.TP {
	return filter(all, func(tp fsm.TP) bool { return !contains(some, tp) })
}

func union(a, b []fsm.TP) []fsm.TP {
	all := slices.Concat(a, b)
	slices.SortFunc(all, fsm.TP.Compare)
	return slices.Compact(all)
}
