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
func (c *Monitor) FirstAnnouncement() *Announcement {
	c.store.mu.Lock()
	clear(c.store.announcements)
	c.store.mu.Unlock()
	return c.ownAnnouncement()
}

func (c *Monitor) OwnGroupReport(g *raftnode.Group) GroupReport { return c.ownGroupReport(g) }

func (c *Monitor) LocalGroupLeader(g *raftnode.Group, announced map[int32]*Announcement) (int32, *GroupReport) {
	return c.localGroupLeader(g, announced)
}

func (c *Monitor) HandleAnnouncement(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
	return c.handleAnnouncement(ctx, from, payload)
}

func (c *Monitor) NoteLeadersApplied(a *Announcement) { c.noteLeadersApplied(a) }

func (c *Monitor) PreviousSettings(t *fsm.CatalogTopic) func(int32) (map[string]string, bool) {
	return c.previousSettings(t)
}

func (c *Monitor) BuildView() { c.buildView() }

// SetChanges does what Open does first.
func (c *Monitor) SetChanges(changes Changes) { c.changes = changes }
