package monitor

import (
	"cmp"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply"
)

// maxMissing bounds the partitions that a MissingReport lists. Beyond it the whole Raft group counts as missing.
const maxMissing = 20_000

// MissingReport lists the partitions of a Raft group that are not known to be complete on a node's broker. Unlike
// GroupReport.Offline it leaves none out, and it includes those that are served but behind. Package safety counts by it.
type MissingReport struct {
	// All is set if no partition of the group is known to be complete.
	All        bool               `json:"all,omitempty"`
	Partitions map[uint64][]int32 `json:"partitions,omitempty"` // by topic id
}

func missingReport(partitions []fsm.TP) *MissingReport {
	if len(partitions) > maxMissing {
		return &MissingReport{All: true}
	}

	return &MissingReport{Partitions: newPartitionSet(partitions)}
}

// MissingPartitions returns rep.Missing. A report that does not say is missing everything.
func (rep *GroupReport) MissingPartitions() *MissingReport {
	return cmp.Or(rep.Missing, &MissingReport{All: true})
}

// DueIndex returns the index of a Raft group that every broker should have reached. It falls back to the newest applied index only
// if no node announces a due index. That fallback is too strict, because nodes announce at different moments, and a busy group
// commits hundreds of entries in between.
func DueIndex(group uint32, announced map[int32]*Announcement) uint64 {
	var due, newest uint64
	for _, a := range announced {
		if rep := &a.Groups[group]; rep.Role != RoleAway {
			due, newest = max(due, rep.DueIndex), max(newest, rep.AppliedIndex)
		}
	}
	return cmp.Or(due, newest)
}

// OfflineCapped reports whether rep.Offline may leave partitions out.
func (rep *GroupReport) OfflineCapped() bool { return len(rep.Offline) >= maxOffline }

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

// noteAdopted makes an adoption or a restore due at once, because no Raft log has its records.
func (d *dueIndex) noteAdopted(s *fsm.Group) {
	adopted := 0
	for tp := range s.Partitions {
		if o := s.Topics[tp.Topic]; o != nil && o.AdoptedEnd(tp.Partition) > 0 {
			adopted++
		}
	}

	if adopted != d.adopted {
		d.adopted, d.adoptedAt = adopted, s.Index
	}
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

// ownMissing lists the partitions that are not complete on the local broker. rep has the group's indexes, and st is the applier's
// status of the group. It also stores the due index and the catch-up estimate in rep.
func (m *Monitor) ownMissing(rep *GroupReport, leading bool, st *apply.GroupStatus) *MissingReport {
	now, index := time.Now(), &m.own.dueIndexes[rep.Group]
	if leading {
		index.note(now, rep.AppliedIndex)
	} else if _, leader := AnnouncedLeader(rep.Group, m.Known()); leader != nil {
		index.note(now, leader.AppliedIndex)
	}

	g := m.node.Group(rep.Group)
	g.Read(index.noteAdopted)
	due, known := index.at(now)
	rep.DueIndex, rep.Adopted = due, index.adopted

	b := m.cfg.Broker()
	if !known || !b.Up && !b.Witness {
		return &MissingReport{All: true}
	}

	if r := g.Raft(); r != nil && r.AppliedIndex() >= due && noCommandsAfter(g.Log(), rep.AppliedIndex, due) {
		due = min(due, rep.AppliedIndex)
	}
	due = max(due, index.adoptedAt)
	rep.CatchUpSeconds = index.pace.secondsLeft(now, lagSum(st, rep.AppliedIndex, due))
	if len(st.Offline) == 0 && st.BrokerApplied >= due { // the usual case needs no second pass over the partitions
		return &MissingReport{}
	}

	partitions, all := m.applier.Missing(rep.Group, due)
	if all {
		return &MissingReport{All: true}
	}
	for i := range st.Offline {
		if p := &st.Offline[i]; stuck(p, b) { // even without records: the broker would not get the first one
			partitions = append(partitions, fsm.TP{Topic: p.TopicID, Partition: p.Partition})
		}
	}
	return missingReport(partitions)
}
