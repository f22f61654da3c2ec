package monitor

import (
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
)

// GroupLogReport is a node's report on its Raft log of one group.
type GroupLogReport struct {
	Room *raftnode.LogRoom `json:"room,omitempty"`
	// FullFollowers are the followers whose full Raft logs make this leader block producers.
	FullFollowers []int32 `json:"held_for,omitempty"`
	// Floor is the limit for trimming the log (see floor.go); nil unless the cluster has a witness.
	Floor *FloorReport `json:"floor,omitempty"`
	// Spool is nil on a witness, and on builds whose copies hold up the log.
	Spool *apply.SpoolStatus `json:"spool,omitempty"`
}

// noteFollowers tells the groups that this node leads how much room their followers' logs have. An
// expired announcement counts, because its node may still be storing entries. Any goroutine.
func (m *Monitor) noteFollowers() {
	announced := m.store.latest()
	for _, g := range m.node.Groups() {
		if g.Leading.Get() == nil {
			continue
		}
		rooms := make(map[int32]*raftnode.LogRoom)
		for _, id := range raftnode.Without(g.Voters(), m.cfg.Self) {
			rooms[id] = announced[id].Room(g.ID)
		}
		g.NoteFollowers(rooms)
	}
}

// Room returns the free space in a node's Raft log of a group, nil if unknown.
func (a *Announcement) Room(group uint32) *raftnode.LogRoom {
	if a == nil {
		return nil
	}
	return a.Groups[group].Log.Room
}
