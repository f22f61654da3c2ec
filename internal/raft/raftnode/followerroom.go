package raftnode

import (
	"slices"
	"sync"
	"time"

	"lockstep/internal/sys/quorum"
)

// A follower stores every entry that it receives, even if its log is over the limit. If it rejected entries, a new leader could
// commit nothing, not even the commands that free log space. The leader applies back pressure instead: it delays new records while
// its majority depends on a follower whose log is full. If that follower's disk filled up, the group would lose its majority.

// LogRoom is the free space in a node's log as of index After. The leader subtracts its own entries after that index, so a
// delayed report cannot admit too much.
type LogRoom struct {
	After uint64 `json:"after"`
	Bytes int64  `json:"bytes"` // negative: the log is full
}

// minReportedDelay is how long back pressure must last to be reported. Brief delays are normal whenever a full follower
// acknowledges sooner than the others.
const minReportedDelay = 500 * time.Millisecond

// followers is what a leader knows about the other voters' logs.
type followers struct {
	mu        sync.Mutex         // guards what follows
	rooms     map[int32]*LogRoom // of every other voter; nil: not known
	matches   map[int32]match
	full      []int32
	fullSince time.Time
}

// match is the last entry that a follower has acknowledged, and the term in which it did.
type match struct{ term, index uint64 }

// LogRoom returns the room in this node's log. Any goroutine.
func (g *Group) LogRoom() LogRoom {
	var room LogRoom
	if r := g.Raft(); r != nil {
		room.After = r.LastIndex() // read first, so that a concurrent entry is counted twice rather than missed
	}
	retained, limit := g.machine.retained()
	room.Bytes = limit - retained
	if g.limiter.full.Get() {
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

// noteMatch is called when a follower has acknowledged this leader's entries up to an index.
func (g *Group) noteMatch(node int32, term, index uint64) {
	fs := &g.limiter.followers
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.matches == nil {
		fs.matches = make(map[int32]match)
	}
	if term >= fs.matches[node].term {
		fs.matches[node] = match{term, index}
	}
	if len(fs.full) > 0 {
		g.proposer.Wake()
	}
}

// matchIndex returns the index up to which a follower is known to have the log of this term's leader.
func (g *Group) matchIndex(node int32, term uint64) uint64 {
	fs := &g.limiter.followers
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if m := fs.matches[node]; m.term == term {
		return m.index
	}
	return 0
}

// needsFullFollower reports whether the leader's majority depends on a follower whose log is full. Any other voter counts towards
// the majority only if it has the commit index, so that a dead node stops counting immediately. The proposer calls it.
func (g *Group) needsFullFollower() bool {
	fs := &g.limiter.followers
	committed := g.Raft().CommitIndex()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	var full []int32
	copies := 1 // the leader's
	for node, room := range fs.rooms {
		switch {
		case g.overflows(room):
			full = append(full, node)
		case fs.matches[node].index >= committed:
			copies++
		}
	}
	if copies >= quorum.Majority(len(fs.rooms)+1) {
		full = nil
	}
	if len(full) > 0 && len(fs.full) == 0 {
		fs.fullSince = time.Now()
	}
	fs.full = full
	return len(full) > 0
}

// overflows reports whether the leader's log exceeds a follower's room. An unknown room (nil) never overflows.
func (g *Group) overflows(room *LogRoom) bool {
	return room != nil && g.limiter.disk.sizes.BytesAfter(room.After) > room.Bytes
}

// FullFollowers returns the followers whose full logs make this leader delay new records. Any goroutine.
func (g *Group) FullFollowers() []int32 {
	fs := &g.limiter.followers
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if time.Since(fs.fullSince) < minReportedDelay {
		return nil
	}
	return slices.Sorted(slices.Values(fs.full))
}
