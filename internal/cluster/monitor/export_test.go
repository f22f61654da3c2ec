package monitor

import (
	"context"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/transport"
)

// The tests that run whole nodes see this much of the inside.

const ReachTimeout = reachTimeout

// FirstAnnouncement is the announcement that a new process would make.
func (m *Monitor) FirstAnnouncement() *announce.Announcement {
	m.store.mu.Lock()
	clear(m.store.announcements)
	m.store.mu.Unlock()
	return m.ownAnnouncement()
}

func (m *Monitor) OwnGroupReport(g *raftnode.Group) announce.GroupReport { return m.ownGroupReport(g) }

func (m *Monitor) HandleAnnouncement(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
	return m.handleAnnouncement(ctx, from, payload)
}

func (m *Monitor) NoteLeadersApplied(a *announce.Announcement) { m.noteLeadersApplied(a) }

// SetChanges does what Run does first.
func (m *Monitor) SetChanges(changes Changes) { m.changes = changes }
