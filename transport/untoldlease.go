package transport

import (
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/watch"
)

// A leader of feature level 9 or lower takes a quarter of its own heartbeat timeout as its read lease,
// and tells neither. Its heartbeats show it: Raft pauses for at least a tenth of the timeout between two,
// unless it is asked to verify the leadership. So a follower takes the longest recent pause, and waits
// for that leader until a lease that fits it has ended.
const (
	// longestUntoldLease counts until a pause was seen. It is a quarter of the longest valid timeout.
	longestUntoldLease = 15 * time.Second
	// pauseWindow is how long a pause counts, at least.
	pauseWindow = 5 * time.Second
)

// untoldLease is what a follower knows of such a leader. hearing.mu guards it.
type untoldLease struct {
	beat       *raft.AppendEntriesRequest // of that leader; nil if the newest leader tells its lease
	term       uint64                     // of the newest leader
	node       int32
	heard      time.Time
	lastBeat   time.Time
	pauses     [2]time.Duration // the longest of this window and of the one before
	windowFrom time.Time
	waiting    bool // waitForUntold runs
}

// left returns how long the lease may still last.
func (u *untoldLease) left() time.Duration {
	if u.beat == nil {
		return 0
	}
	lease := longestUntoldLease
	if pause := max(u.pauses[0], u.pauses[1]); pause > 0 {
		lease = min(lease, 10*pause/4)
	}
	return lease - time.Since(u.heard)
}

// noteUntold is called for each AppendEntries, with hearing.mu held.
func (g *GroupTransport) noteUntold(a *raft.AppendEntriesRequest, from Hello, now time.Time) {
	u := &g.hearing.untold
	if a.Term < u.term || g.t.cfg.Self.HeartbeatTimeout == 0 {
		return
	}
	if a.Term > u.term || from.NodeID != u.node {
		*u = untoldLease{term: a.Term, node: from.NodeID, windowFrom: now, waiting: u.waiting}
	}
	if from.ReadLease > 0 {
		return
	}
	u.beat, u.heard = heartbeatOf(a), now
	if isHeartbeat(a) {
		if now.Sub(u.windowFrom) > pauseWindow {
			u.pauses, u.windowFrom = [2]time.Duration{0, u.pauses[0]}, now
		}
		if !u.lastBeat.IsZero() {
			u.pauses[0] = max(u.pauses[0], now.Sub(u.lastBeat))
		}
		u.lastBeat = now
	}
	if !u.waiting && u.left() > g.t.cfg.Self.HeartbeatTimeout/2 {
		u.waiting = g.t.spawn(g.waitForUntold)
	}
}

// waitForUntold repeats the leader's heartbeat to this node's Raft, as long as the lease could outlast
// Raft's own timeout. Meanwhile Raft neither stands nor votes.
func (g *GroupTransport) waitForUntold() {
	h, timeout := &g.hearing, g.t.cfg.Self.HeartbeatTimeout
	for watch.Pause(g.ctx, timeout/4) {
		h.mu.Lock()
		beat, waiting := h.untold.beat, h.untold.left() > timeout/2
		h.untold.waiting = waiting
		h.mu.Unlock()
		if !waiting {
			return
		}
		g.answerHeartbeat(beat)
	}
}
