package monitor

import (
	"fmt"
	"slices"

	"lockstep/internal/raftnode"
)

// noteFollowers tells the groups that this node leads how much room their followers' logs have. An
// expired announcement counts, because its node may still be storing entries. Any goroutine.
func (c *Monitor) noteFollowers() {
	announced := c.store.latest()
	for _, g := range c.node.Groups() {
		if g.Leading.Get() == nil {
			continue
		}
		rooms := make(map[int32]*raftnode.LogRoom)
		for _, id := range Without(g.Voters(), c.cfg.Self) {
			rooms[id] = announced[id].room(g.ID)
		}
		g.NoteFollowers(rooms)
	}
}

// room returns the room in a node's log of a group, nil if it is not known. An older build only
// says when it is full.
func (a *Announcement) room(group uint32) *raftnode.LogRoom {
	if a == nil {
		return nil
	}
	if r := a.Groups[group].Pace.Room; r != nil {
		return r
	}
	if a.Recovery != nil && slices.Contains(a.Recovery.Log.Throttled, group) {
		return &raftnode.LogRoom{Bytes: -1}
	}
	return nil
}

// fullLogProblem describes a node with a full Raft log, and says whether producers wait for it.
// It is empty if all its logs have room. a is nil if the node is silent.
func fullLogProblem(a *Announcement, announced map[int32]*Announcement) string {
	if a == nil {
		return ""
	}
	var full, leads, needed bool
	for i := range a.Groups {
		rep := &a.Groups[i]
		if r := a.room(rep.Group); r == nil || r.Bytes >= 0 {
			continue
		}
		_, leader := AnnouncedLeader(rep.Group, announced)
		full, leads = true, leads || rep.Leading
		needed = needed || leader != nil && slices.Contains(leader.Pace.HeldFor, a.Node)
	}
	const cause = "its raft log has reached raft.log_limit_bytes and the data is not yet durable on its broker"
	switch {
	case needed:
		return fmt.Sprintf("node %d slows producers: %s; there is no majority without it: bring back its broker, or the nodes that are away", a.Node, cause)
	case leads:
		return fmt.Sprintf("node %d slows producers: %s", a.Node, cause)
	case full:
		return fmt.Sprintf("node %d: %s; producers are not slowed, so the log grows until a majority of the other brokers has the data: check its broker and theirs", a.Node, cause)
	}
	return ""
}
