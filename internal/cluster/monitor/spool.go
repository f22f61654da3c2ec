package monitor

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/quorum"
	"lockstep/proxy"
)

// While a partition is copied to a node's broker, the node keeps the partition's new records in its spool. If the spool is full, and
// the records cannot be acknowledged without that node, the leader refuses them. The other partitions of the Raft group are not
// affected.

// Copies reports whether the node's broker copies a partition of the group.
func (rep *GroupReport) Copies() bool {
	return slices.ContainsFunc(rep.Offline, func(p apply.PartitionStatus) bool { return apply.State(p.State) == apply.StateCopying })
}

// HeldForSpool returns the partitions of a group whose producers have to wait, because a node's spool is full. In a cluster with a
// witness, each record must be stored by all nodes that are not excused. Otherwise a majority is enough.
func HeldForSpool(group uint32, node int32, announced map[int32]*Announcement) []fsm.TP {
	full := announced[node].fullSpool(group)
	_, leader := AnnouncedLeader(group, announced)
	if len(full) == 0 || leader == nil || !leader.Servers[node] {
		return nil
	}

	if floor := leader.Log.Floor; floor != nil {
		if _, awaited := floor.Checkpoints[node]; awaited {
			return full
		}
		return nil
	}

	return slices.DeleteFunc(slices.Clone(full), func(tp fsm.TP) bool {
		voters, withRoom := 0, 0
		for id, votes := range leader.Servers {
			if !votes {
				continue
			}

			voters++
			_, isFull := slices.BinarySearchFunc(announced[id].fullSpool(group), tp, fsm.TP.Compare)
			if !isFull && CanVote(announced[id]) {
				withRoom++
			}
		}
		return withRoom >= quorum.Majority(voters)
	})
}

func (a *Announcement) fullSpool(group uint32) []fsm.TP {
	if a == nil || a.Groups[group].Log.Spool == nil {
		return nil
	}
	return a.Groups[group].Log.Spool.Full
}

// heldForSpools returns all partitions whose producers wait for a copy, in order.
func heldForSpools(announced map[int32]*Announcement) (held []fsm.TP) {
	for id, a := range announced {
		for g := range a.Groups {
			held = append(held, HeldForSpool(uint32(g), id, announced)...)
		}
	}
	slices.SortFunc(held, fsm.TP.Compare)
	return slices.Compact(held)
}

// CopyAwaited reports whether producers wait for a copy to this node's broker. defaults returns the default topic configs. Any
// goroutine.
func (m *Monitor) CopyAwaited(defaults func() map[string]string) bool {
	announced := m.Announcements()
	own := announced[m.cfg.Self]
	if own == nil {
		return false
	}

	copies := false
	for i := range own.Groups {
		rep := &own.Groups[i]
		logFull := rep.Log.Room != nil && rep.Log.Room.Bytes < 0
		if rep.Copies() && (rep.Leading || logFull) || len(HeldForSpool(rep.Group, own.Node, announced)) > 0 {
			return true
		}
		copies = copies || rep.Copies()
	}
	return copies && neededInSync(m.View(), defaults()[kafkaconfig.MinInSyncReplicas])
}

// neededInSync reports whether a partition is below its min.insync.replicas while this node is not in sync.
func neededInSync(v *proxy.View, byDefault string) bool {
	for _, t := range v.Topics.All() {
		least, err := strconv.Atoi(strings.TrimSpace(cmp.Or(t.Config[kafkaconfig.MinInSyncReplicas], byDefault)))
		if err != nil {
			continue
		}

		for _, p := range t.Partitions {
			if inSync, all := p.Copies(); inSync < min(least, all) && !slices.Contains(p.ISR, v.Self) {
				return true
			}
		}
	}
	return false
}
