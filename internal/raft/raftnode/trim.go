package raftnode

import (
	"errors"

	"lockstep/internal/sys/failpoint"
)

// A node trims its log when Raft asks after a snapshot, but no further than trimRules and the floor allow. The floor exists
// only in a cluster with a witness, and retains the entries that any broker may still need.

// trimRules limit how much of a log may be deleted.
type trimRules struct {
	covered func() uint64 // index of the newest snapshot
	limit   func() uint64 // highest index that may be deleted: the broker must have the entries on disk
	retain  int64         // bytes to keep for followers that lag
}

// DeleteRange implements raft.LogStore. Raft deletes a suffix that conflicts with the leader's log, a prefix that a snapshot
// covers, or the whole log after installing a leader's snapshot. Only a prefix deletion may be reduced.
func (s *guardedLog) DeleteRange(from, to uint64) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	suffix := from > s.rules.covered()
	if suffix || first != 0 && from > first { // the other deletions begin at the first entry
		if err := s.beforeTruncate(from, to); err != nil {
			return err
		}
	}
	if suffix {
		return s.deleteRange(from, to, func() { s.sizes.DeleteFrom(from) })
	}
	if index := s.replacedUpTo.Load(); index != 0 && from <= first && to >= last {
		return s.replaceBySnapshot(index, from, to)
	}
	unwanted := max(s.sizes.IndexKeeping(s.rules.retain), s.expired.Get())
	if allowed := min(s.rules.limit(), s.floor.TrimLimit(), unwanted); to > allowed {
		s.log.Debug("raft log is kept", "asked-to", to, "cut-to", allowed, "first", first)
		to = allowed
	}
	if to < from || to < first {
		return nil
	}
	failpoint.Hit(failpoint.LogTrimBefore)
	err = s.deleteRange(from, to, func() { s.sizes.DeleteUpTo(to) })
	failpoint.Hit(failpoint.LogTrimAfter)
	return err
}

func (s *guardedLog) deleteRange(from, to uint64, account func()) error {
	err := s.guard.Write("delete entries from the raft log", func() error {
		if err := s.marks.noteWrite(); err != nil {
			return err
		}
		return s.LogStore.DeleteRange(from, to)
	})
	if err != nil {
		return err
	}
	account()
	s.onResize()
	return nil
}

// replaceBySnapshot deletes the whole log, because a leader's snapshot replaces it. If the broker is missing some of the deleted
// records, the applier copies them from a peer.
func (s *guardedLog) replaceBySnapshot(index, from, to uint64) error {
	err := s.guard.Write("empty the raft log", func() error {
		failpoint.Hit(failpoint.InstallBefore)
		if err := errors.Join(s.marks.noteWrite(), s.marks.noteReplaced(index, to)); err != nil {
			return err
		}
		failpoint.Hit(failpoint.InstallMarked)
		err := s.LogStore.DeleteRange(from, to)
		failpoint.Hit(failpoint.InstallAfter)
		return err
	})
	if err != nil {
		return err
	}
	s.replacedUpTo.Store(0)
	s.sizes.DeleteUpTo(to)
	s.log.Warn("raft log replaced by the leader's snapshot", "from", from, "to", to, "snapshot-index", index)
	s.onResize()
	return nil
}
