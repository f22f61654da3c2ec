package raftnode

import (
	"slices"

	"lockstep/internal/watch"
)

// A follower stores every entry that it is sent. If it refused some, a new leader could commit
// nothing, not even the commands that make room. So the leader holds records while its majority
// needs a follower whose log is full. A full disk there would end the majority.

// LogRoom is how much more a node's log takes before it is over its limit. The leader counts the
// entries after the index in its own log, so a report that is late lets nothing more through.
type LogRoom struct {
	After uint64 `json:"after"`
	Bytes int64  `json:"bytes"` // negative: the log is full
}

// Follower is what a leader has lately heard from another voter.
type Follower struct {
	Node    int32
	Room    *LogRoom // nil: not known
	KeepsUp bool     // else commits do not get its vote in time
}

// followers is a leader's picture of the other voters. It is never changed.
type followers struct {
	needed int // for a majority, beside the leader
	heard  []Follower
}

// LogRoom returns the room in this node's log. Any goroutine.
func (g *Group) LogRoom() LogRoom {
	var room LogRoom
	if r := g.Raft(); r != nil {
		room.After = r.LastIndex() // first: an entry that comes in between counts twice
	}
	held, limit := g.machine.Bytes()
	if room.Bytes = limit - held; g.limiter.full.Get() {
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

// NoteFollowers tells a leader of the voters that it hears, of so many in all. Any goroutine.
func (g *Group) NoteFollowers(voters int, heard []Follower) {
	g.limiter.followers.Store(&followers{needed: voters / 2, heard: heard})
	watch.Signal(g.batcher.wake)
}

// HeldFor returns the followers whose full logs make this leader hold records: without them it has
// no majority. Any goroutine.
func (g *Group) HeldFor() (full []int32) {
	fs := g.limiter.followers.Load()
	if fs == nil {
		return nil
	}
	withRoom := 0
	for _, f := range fs.heard {
		switch {
		case f.Room != nil && g.bytesAfter(f.Room.After) > f.Room.Bytes:
			full = append(full, f.Node)
		case f.KeepsUp:
			withRoom++
		}
	}
	if withRoom >= fs.needed {
		return nil
	}
	slices.Sort(full)
	return full
}

func (g *Group) bytesAfter(index uint64) int64 {
	disk := g.machine.disk.Load()
	if disk == nil {
		return 0
	}
	return disk.sizes.bytesAfter(index)
}
