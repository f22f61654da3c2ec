package announce

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/sys/quorum"
)

// While a partition is copied to a node's broker, the node keeps the partition's new records in its spool. If the spool is full, and
// the records cannot be acknowledged without that node, the leader refuses them. The other partitions of the Raft group are not
// affected.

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
		voters := 0
		withRoom := 0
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
