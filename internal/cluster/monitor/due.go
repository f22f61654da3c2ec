package monitor

import (
	"math"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
)

// dueIndex tracks the index that a replica must have reached to be complete: what the leader had applied fitness.MaxCompleteLag ago.
// The local applied index would not do, because it omits entries that have not arrived yet. announceLoop owns it.
type dueIndex struct {
	marks commitMarks
	pace  catchUpPace
	heard time.Time // when a leader was last heard
	floor uint64    // the leader's index when contact resumed; entries up to it are of unknown age, so they are due at once

	adopted   int    // as in GroupReport
	adoptedAt uint64 // the index at which that count was seen to change
}

func (d *dueIndex) note(now time.Time, leaderApplied uint64) {
	if now.Sub(d.heard) > fitness.MaxCompleteLag {
		d.floor = leaderApplied
	}
	d.heard = now
	d.marks.note(now, leaderApplied)
}

// at returns the due index. It is unknown until this process has heard a leader.
func (d *dueIndex) at(now time.Time) (index uint64, known bool) {
	return max(d.floor, d.marks.appliedAt(now.Add(-fitness.MaxCompleteLag))), !d.heard.IsZero()
}

// noCommandsAfter reports whether the entries after applied, up to end, are all Raft's own. A leader that started from a
// snapshot may announce the index of such an entry, which no follower reaches until the next command. Raft must have passed end
// to the state machine.
func noCommandsAfter(log apply.Log, applied, end uint64) bool {
	for index := applied + 1; index <= end; index++ {
		data, err := log.Entry(index)
		trimmed := err != nil && log.Gone(err) && log.Applied().Get() == applied // a command would have moved that index
		if data != nil || err != nil && !trimmed {
			return false
		}
	}
	return true
}

// allDue is the due index until this process has heard a leader.
const allDue = math.MaxUint64

// noteDue returns the index up to which the local broker must have a Raft group's entries. It also adds what that rests on to rep.
func (m *Monitor) noteDue(g *raftnode.Group, rep *announce.GroupReport, leading bool) uint64 {
	now := time.Now()
	index := &m.own.dueIndexes[g.ID]
	if leading {
		index.note(now, rep.AppliedIndex)
	} else if _, leader := announce.AnnouncedLeader(g.ID, m.Known()); leader != nil {
		index.note(now, leader.AppliedIndex)
	}
	g.Read(index.noteAdopted)

	due, known := index.at(now)
	rep.DueIndex = due
	rep.Adopted = index.adopted
	if !known {
		return allDue
	}
	if r := g.Raft(); r != nil && r.AppliedIndex() >= due && noCommandsAfter(g.Log(), rep.AppliedIndex, due) {
		due = min(due, rep.AppliedIndex)
	}
	return max(due, index.adoptedAt)
}

// noteAdopted makes an adoption or a restore due at once, because no Raft log has its records.
func (d *dueIndex) noteAdopted(s *fsm.Group) {
	if adopted := s.AdoptedPartitions(); adopted != d.adopted {
		d.adopted = adopted
		d.adoptedAt = s.Index
	}
}
