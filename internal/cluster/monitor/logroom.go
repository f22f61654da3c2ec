package monitor

import "lockstep/internal/raft/raftnode"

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
