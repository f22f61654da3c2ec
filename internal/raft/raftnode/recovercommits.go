package raftnode

import (
	"fmt"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

// noteEarlierCommits collects the commits of transactions that the group's last state has forgotten. snapshots begins with the
// newest. The recovery needs only that one, so a failure to read an older part of the history does not stop it.
func (g *Group) noteEarlierCommits(s *stores, r *survivingLog, snapshots []*raft.SnapshotMeta) {
	upTo := r.LastIndex
	for _, from := range append(snapshots, &raft.SnapshotMeta{}) { // the last stands for the empty state before the first entry
		if err := r.noteCommitsFrom(s, from, upTo); err != nil {
			g.log.Warn("the recovery cannot read an older part of the Raft log, and may abort transactions that only this part shows as committed",
				"group", g.ID, "error", err, "next", "after the start, lockstep status names the partitions that may be affected")
			continue
		}
		upTo = min(upTo, from.Index)
	}
}

// noteCommitsFrom notes the commits in a snapshot. If the catalog's log continues that snapshot, it also replays the entries up to
// an index, because only the state tells which transaction a decision is about.
func (r *survivingLog) noteCommitsFrom(s *stores, from *raft.SnapshotMeta, upTo uint64) error {
	state := fsm.NewGroup(r.Group)
	if from.ID != "" {
		snap, err := s.snaps.Read(from.ID)
		if err == nil {
			state, err = fsm.DecodeGroup(snap.State)
		}
		if err != nil {
			return fmt.Errorf("read the snapshot at %d: %w", from.Index, err)
		}
	}
	r.NoteState(state)
	if state.Catalog == nil || r.FirstIndex == 0 || r.FirstIndex > from.Index+1 {
		return nil
	}

	for index := from.Index + 1; index <= upTo; index++ {
		var l raft.Log
		if err := s.disk.read(index, &l); err != nil {
			return err
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if err := r.NoteCompletions(state.Catalog, l.Data); err != nil {
			return fmt.Errorf("read entry %d: %w", index, err)
		}
		if _, err := state.ApplyInTerm(l.Term, index, l.Data); err != nil {
			return err
		}
	}
	return nil
}
