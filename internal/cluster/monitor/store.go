package monitor

import (
	"maps"
	"sync"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
)

// store holds the newest announcement of every node, this one included.
type store struct {
	mu            sync.Mutex
	announcements map[int32]*announce.Announcement
	relayed       map[int32]*announce.Announcement // by other nodes
	processes     map[int32]*nodeProcesses
}

func newStore() *store {
	return &store{announcements: make(map[int32]*announce.Announcement), relayed: make(map[int32]*announce.Announcement), processes: make(map[int32]*nodeProcesses)}
}

// add stores an announcement. applied has this node's applied index of each Raft group, or is nil for its own announcement.
// It returns false if it already has a newer one from the same process.
func (s *store) add(a *announce.Announcement, applied []uint64) bool {
	a.Receipt.At = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteProcess(a)
	old := s.announcements[a.Node]
	if old != nil && old.Process == a.Process && old.Number >= a.Number {
		return false
	}
	a.Receipt.HeardSince = a.Receipt.At
	if old != nil && old.Process == a.Process && a.Receipt.At.Sub(old.Receipt.At) < announce.Lifetime {
		a.Receipt.HeardSince = old.Receipt.HeardSince
	}
	a.Receipt.Progress = progressOf(a, old, applied)
	s.announcements[a.Node] = a
	return true
}

// unexpired returns the valid announcements by node, and when the first of them expires.
func (s *store) unexpired() (map[int32]*announce.Announcement, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return announce.Unexpired(s.announcements)
}

// latest returns the newest announcement of every node, expired ones included.
func (s *store) latest() map[int32]*announce.Announcement {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.announcements)
}

// Heard returns when a node's last announcement arrived; zero if there was none.
func (m *Monitor) Heard(node int32) time.Time {
	if a := m.store.latest()[node]; a != nil {
		return a.Receipt.At
	}
	return time.Time{}
}

// LastAnnouncements returns the newest announcement of every node, expired ones included. Any goroutine.
func (m *Monitor) LastAnnouncements() map[int32]*announce.Announcement { return m.store.latest() }

// progressOf continues the progress in a node's previous announcement, which may be nil.
func progressOf(a, old *announce.Announcement, applied []uint64) []fitness.Progress {
	progress := make([]fitness.Progress, len(applied))
	if old != nil && old.Process == a.Process {
		copy(progress, old.Receipt.Progress)
	}
	for g, p := range progress {
		progress[g] = p.Next(a.Groups[g].BrokerIndex, applied[g], a.Receipt.At)
	}
	return progress
}

// Gone implements proxy.ConsumerGroups.
func (m *Monitor) Gone(node int32) bool {
	died := m.node.DiedAt(node)
	last := m.store.lastKnown()[node] // a later announcement wins: a firewall also refuses connections
	return !died.IsZero() && (last == nil || died.After(last.Receipt.At))
}
