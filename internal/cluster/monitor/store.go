package monitor

import (
	"maps"
	"sync"
	"time"
)

// store holds the newest announcement of every node, this one included.
type store struct {
	mu            sync.Mutex
	announcements map[int32]*Announcement
	relayed       map[int32]*Announcement // by other nodes
	processes     map[int32]*nodeProcesses
}

func newStore() *store {
	return &store{announcements: make(map[int32]*Announcement), relayed: make(map[int32]*Announcement), processes: make(map[int32]*nodeProcesses)}
}

// add stores an announcement. It returns false if it already has a newer one from the same process.
func (s *store) add(a *Announcement) bool {
	a.receivedAt = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteProcess(a)
	old := s.announcements[a.Node]
	if old != nil && old.Process == a.Process && old.Number >= a.Number {
		return false
	}
	if a.noted.heardSince = a.receivedAt; old != nil && old.Process == a.Process && a.receivedAt.Sub(old.receivedAt) < announcementTTL {
		a.noted.heardSince = old.noted.heardSince
	}
	a.noteProgress(old)
	s.announcements[a.Node] = a
	return true
}

// unexpired returns the valid announcements by node, and when the first of them expires.
func (s *store) unexpired() (map[int32]*Announcement, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return unexpired(s.announcements)
}

func unexpired(all map[int32]*Announcement) (map[int32]*Announcement, time.Time) {
	out := make(map[int32]*Announcement, len(all))
	var next time.Time
	for id, a := range all {
		until := a.receivedAt.Add(announcementTTL)
		if time.Until(until) <= 0 {
			continue
		}
		out[id] = a
		if next.IsZero() || until.Before(next) {
			next = until
		}
	}
	return out, next
}

// latest returns the newest announcement of every node, expired ones included.
func (s *store) latest() map[int32]*Announcement {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.announcements)
}

// Heard returns when a node's last announcement arrived; zero if there was none.
func (m *Monitor) Heard(node int32) time.Time {
	if a := m.store.latest()[node]; a != nil {
		return a.receivedAt
	}
	return time.Time{}
}

// LastAnnouncements returns the newest announcement of every node, expired ones included. Any goroutine.
func (m *Monitor) LastAnnouncements() map[int32]*Announcement { return m.store.latest() }
