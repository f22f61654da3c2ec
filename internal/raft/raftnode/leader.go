package raftnode

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/transport"
)

// changeCauseValidFor is how long a transfer or a peer's death counts as the cause of a leader change. The duration of the election
// is added to it.
const changeCauseValidFor = 5 * time.Second

// watchLeader logs every change of the group's leader.
//
// An observation is only a hint, so the leader is read from Raft. The first leader may precede the observer, and Raft drops
// observations when the channel is full.
func (g *Group) watchLeader(ctx context.Context, r *raft.Raft, changes <-chan raft.Observation) {
	h := leaderHistory{noneYet: true, startedAt: time.Now()}
	_, now := r.LeaderWithID()
	for {
		g.noteLeader(r, &h, transport.NodeOf(now))
		select {
		case <-ctx.Done():
			return
		case o := <-changes:
			if gone := o.Data.(raft.LeaderObservation).LeaderID == ""; gone {
				g.noteLeader(r, &h, 0) // the same leader may be back by now
			}
			_, now = r.LeaderWithID()
		}
	}
}

// leaderHistory is the previous leader, for detecting and timing a change.
type leaderHistory struct {
	last      int32     // the last leader, 0 if there was none
	term      uint64    // in which it led
	lostAt    time.Time // zero if there is a leader
	noneYet   bool
	startedAt time.Time
}

func (g *Group) noteLeader(r *raft.Raft, h *leaderHistory, leader int32) {
	if leader == 0 {
		if h.lostAt.IsZero() && !h.noneYet {
			h.lostAt = g.lostSince(r, h.last)
		}
		g.setLeader(func(s *leaderSources) { s.raft = 0 })
		return
	}
	gap := time.Duration(0)
	switch {
	case !h.lostAt.IsZero():
		gap = time.Since(h.lostAt)
	case h.noneYet:
		gap = time.Since(h.startedAt)
	}
	term := r.CurrentTerm()
	switch {
	case leader == h.last && h.lostAt.IsZero():
	case leader == h.last && term == h.term: // only this node had lost the leader, for example while it was suspended
		g.liveness.elections.end()
	default:
		l := LeaderChange{At: time.Now(), Group: g.ID, From: h.last, To: leader, Term: term, Gap: gap.Round(time.Millisecond)}
		l.Why, l.Unplanned = g.changeReason(h.noneYet, h.last, leader, gap)
		g.counts.changes.Add(1)
		g.counts.leaderless.Add(int64(l.Gap))
		g.n.changes.add(l)
		g.liveness.elections.end()
		g.log.Info("leader changed", "group", g.ID, "old", l.From, "new", l.To, "term", l.Term, "why", l.Why, "gap", l.Gap.String())
	}
	h.last = leader
	h.term = term
	h.lostAt = time.Time{}
	h.noneYet = false
	g.setLeader(func(s *leaderSources) { s.raft = leader })
}

// leaderSources are the inputs of Group.Leader.
type leaderSources struct {
	mu        sync.Mutex // guards what follows
	raft      int32      // from Raft on this node; set by watchLeader
	announced int32      // from the peers' announcements
}

// NoteAnnouncedLeader sets the leader of a group that this node does not hold, 0 if it is
// not known or if this node holds the group. It counts only while Raft on this node knows
// no leader, because an announcement may be older. One goroutine at a time.
func (g *Group) NoteAnnouncedLeader(leader int32) {
	g.setLeader(func(s *leaderSources) { s.announced = leader })
}

func (g *Group) setLeader(change func(*leaderSources)) {
	s := &g.sources
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s)
	if leader := cmp.Or(s.raft, s.announced); g.Leader.Get() != leader {
		g.Leader.Set(leader)
	}
}

// lostSince returns the last contact with the old leader, or now if that is unknown or this node was the leader.
func (g *Group) lostSince(r *raft.Raft, old int32) time.Time {
	if t := r.LastContact(); old != g.n.cfg.NodeID && !t.IsZero() && time.Since(t) < time.Minute {
		return t
	}
	return time.Now()
}

// changeReason explains a change of leader after a gap without one.
func (g *Group) changeReason(first bool, old, leader int32, gap time.Duration) (why string, unplanned bool) {
	g.mu.Lock()
	note := g.transfers.last
	explains := !g.transfers.consumed && note.From == old && leader != old
	if explains {
		g.transfers.consumed = true // the same node may soon lead again and then fail, which is a different cause
	}
	g.mu.Unlock()

	recent := func(at time.Time) bool { return time.Since(at) < changeCauseValidFor+max(gap, g.ElectionTimeout()) }
	switch {
	case explains && recent(note.at): // the winner need not be the target of the transfer
		return fmt.Sprintf("node %d transferred leadership: %s", old, note.Why), note.Fault
	case first:
		return "first leader seen since this node started", false
	case old == leader:
		return fmt.Sprintf("node %d lost its majority and won again", leader), false
	case recent(g.n.DiedAt(old)):
		return fmt.Sprintf("the process of node %d was killed or had crashed", old), true
	default:
		return fmt.Sprintf("no heartbeat from node %d within the election timeout", old), true
	}
}
