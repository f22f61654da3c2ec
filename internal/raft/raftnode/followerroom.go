package raftnode

import (
	"slices"
	"sync"
	"time"
)

// A follower stores every entry that it is sent. If it refused some, a new leader could commit nothing, not
// even the commands that make room. So the leader delays new records while its majority needs a follower whose
// log is full. A full disk there would end the majority.

// LogRoom is how much more a node's log takes before it is over its limit. The leader counts the
// entries after the index in its own log, so a report that is late lets nothing more through.
type LogRoom struct {
	After uint64 `json:"after"`
	Bytes int64  `json:"bytes"` // negative: the log is full
}

// lastingDelay is how long records must have been delayed before it is reported. They are also delayed for
// moments, whenever a full follower is quicker than the others.
const lastingDelay = 500 * time.Millisecond

// followers is a leader's picture of the other voters.
type followers struct {
	mu        sync.Mutex         // guards what follows
	rooms     map[int32]*LogRoom // of every other voter; nil: not known
	stored    map[int32]uint64   // the last entry that each has acknowledged
	full      []int32
	fullSince time.Time
}

// LogRoom returns the room in this node's log. Any goroutine.
func (g *Group) LogRoom() LogRoom {
	var room LogRoom
	if r := g.Raft(); r != nil {
		room.After = r.LastIndex() // first: an entry that comes in between counts twice
	}
	retained, limit := g.machine.retained()
	if room.Bytes = limit - retained; g.limiter.full.Get() {
		room.Bytes = -1
	}
	return room
}

// LogFullChanged returns a channel that is closed when this node's log next becomes full, or has
// room again.
func (g *Group) LogFullChanged() <-chan struct{} {
	_, changed := g.limiter.full.Changed()
	return changed
}

// NoteFollowers tells a leader the other voters, each with the room that it last reported, or nil.
// Any goroutine.
func (g *Group) NoteFollowers(rooms map[int32]*LogRoom) {
	fs := &g.limiter.followers
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.rooms = rooms
	g.proposer.Wake()
}

// noteStored implements transport.StoredFunc.
func (g *Group) noteStored(node int32, index uint64) {
	fs := &g.limiter.followers
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.stored == nil {
		fs.stored = make(map[int32]uint64)
	}
	fs.stored[node] = index
	if len(fs.full) > 0 {
		g.proposer.Wake()
	}
}

// needsFullFollower reports whether a follower's log is full, and what is committed is not on a
// majority without it. So a node that dies is missed at once. The proposer calls it.
func (g *Group) needsFullFollower() bool {
	fs, committed := &g.limiter.followers, g.Raft().CommitIndex()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	var full []int32
	copies := 1 // the leader's
	for node, room := range fs.rooms {
		switch {
		case g.overflows(room):
			full = append(full, node)
		case fs.stored[node] >= committed:
			copies++
		}
	}
	if 2*copies > len(fs.rooms)+1 {
		full = nil
	}
	if len(full) > 0 && len(fs.full) == 0 {
		fs.fullSince = time.Now()
	}
	fs.full = full
	return len(full) > 0
}

// overflows reports whether this log has more entries than fit a follower's room, which may be unknown.
func (g *Group) overflows(room *LogRoom) bool {
	return room != nil && g.limiter.disk.sizes.BytesAfter(room.After) > room.Bytes
}

// FullFollowers returns the followers whose full logs make this leader delay new records. Any goroutine.
func (g *Group) FullFollowers() []int32 {
	fs := &g.limiter.followers
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if time.Since(fs.fullSince) < lastingDelay {
		return nil
	}
	return slices.Sorted(slices.Values(fs.full))
}
