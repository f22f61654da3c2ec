package monitor

import (
	"maps"
	"sync"
	"time"
)

// store holds the newest announcement (heartbeat) of every node, this one included.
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
func (r *store) add(a *Announcement) bool {
	a.receivedAt = time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.noteProcess(a)
	old := r.announcements[a.Node]
	if old != nil && old.Process == a.Process && old.Number >= a.Number {
		return false
	}
	if a.noted.heardSince = a.receivedAt; old != nil && old.Process == a.Process && a.receivedAt.Sub(old.receivedAt) < announcementTTL {
		a.noted.heardSince = old.noted.heardSince
	}
	a.noteProgress(old)
	r.announcements[a.Node] = a
	return true
}

// unexpired returns the valid announcements by node, and when the first of them expires.
func (r *store) unexpired() (map[int32]*Announcement, time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return unexpired(r.announcements)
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
func (r *store) latest() map[int32]*Announcement {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.announcements)
}

// Heard returns when a node's last announcement arrived; zero if there was none.
func (c *Monitor) Heard(node int32) time.Time {
	if a := c.store.latest()[node]; a != nil {
		return a.receivedAt
	}
	return time.Time{}
}

// LastAnnouncements returns the newest announcement of every node, expired ones included. Any goroutine.
func (c *Monitor) LastAnnouncements() map[int32]*Announcement { return c.store.latest() }
