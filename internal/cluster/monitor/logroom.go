package monitor

import (
	"slices"

	"lockstep/internal/raft/raftnode"
)

// GroupLogReport is a node's report on its Raft log of one group. Older builds do not send it.
type GroupLogReport struct {
	Room *raftnode.LogRoom `json:"room,omitempty"`
	// FullFollowers are those for whose full logs this leader makes producers wait.
	FullFollowers []int32 `json:"held_for,omitempty"`
	// Floor is nil unless the cluster has a witness.
	Floor *FloorReport `json:"floor,omitempty"`
}

// noteFollowers tells the groups that this node leads how much room their followers' logs have. An
// expired announcement counts, because its node may still be storing entries. Any goroutine.
func (c *Monitor) noteFollowers() {
	announced := c.store.latest()
	for _, g := range c.node.Groups() {
		if g.Leading.Get() == nil {
			continue
		}
		rooms := make(map[int32]*raftnode.LogRoom)
		for _, id := range raftnode.Without(g.Voters(), c.cfg.Self) {
			rooms[id] = announced[id].Room(g.ID)
		}
		g.NoteFollowers(rooms)
	}
}

// Room returns the room in a node's log of a group, nil if it is not known. An older build only
// says when it is full.
func (a *Announcement) Room(group uint32) *raftnode.LogRoom {
	if a == nil {
		return nil
	}
	if r := a.Groups[group].Log.Room; r != nil {
		return r
	}
	if a.Recovery != nil && slices.Contains(a.Recovery.Log.Throttled, group) {
		return &raftnode.LogRoom{Bytes: -1}
	}
	return nil
}
