package main

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
)

// twoVotersWarning warns of a change after which a single member expects exactly one new node, which then gets its vote alone.
// members are those before the change.
func twoVotersWarning(change admin.MemberChange, members []status.Member) []string {
	var full, otherNew []int32
	wasNew := false
	for _, m := range members {
		switch state := fsm.NodeState(m.State); {
		case state == fsm.NodeGone || state == fsm.NodeLeaving:
		case state != fsm.NodeAwaited && state != fsm.NodeJoining:
			full = append(full, m.ID)
		case m.ID == change.Node:
			wasNew = true
		default:
			otherNew = append(otherNew, m.ID)
		}
	}

	const text = "node %d will be the second of two voters, and the cluster then stops when either is down; " +
		"to grow to three without that, %s: see docs/operating/add-node.md#from-one-node-to-three"
	switch {
	case len(full) != 1:
		return nil
	case change.Address != "" && len(otherNew) == 0:
		return []string{fmt.Sprintf(text, change.Node, "add the third node now")}
	case change.Action == admin.MemberRemove && wasNew && len(otherNew) == 1:
		return []string{fmt.Sprintf(text, otherNew[0], "add another node before this removal")}
	}
	return nil
}
