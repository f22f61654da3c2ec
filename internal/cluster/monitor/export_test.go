package monitor

import (
	"context"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/transport"
)

// The tests that run whole nodes see this much of the inside.

const (
	AnnouncementTTL = announcementTTL
	MaxOffline      = maxOffline
	ReachTimeout    = reachTimeout
)

// FirstAnnouncement is the announcement that a new process would make.
func (m *Monitor) FirstAnnouncement() *Announcement {
	m.store.mu.Lock()
	clear(m.store.announcements)
	m.store.mu.Unlock()
	return m.ownAnnouncement()
}

func (m *Monitor) OwnGroupReport(g *raftnode.Group) GroupReport { return m.ownGroupReport(g) }

func (m *Monitor) LocalGroupLeader(g *raftnode.Group, announced map[int32]*Announcement) (int32, *GroupReport) {
	return m.localGroupLeader(g, announced)
}

func (m *Monitor) HandleAnnouncement(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
	return m.handleAnnouncement(ctx, from, payload)
}

func (m *Monitor) NoteLeadersApplied(a *Announcement) { m.noteLeadersApplied(a) }

func (m *Monitor) PreviousSettings(t *fsm.CatalogTopic) func(int32) (map[string]string, bool) {
	return m.previousSettings(t)
}

func (m *Monitor) BuildView() { m.buildView() }

// SetChanges does what Open does first.
func (m *Monitor) SetChanges(changes Changes) { m.changes = changes }
