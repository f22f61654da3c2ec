package raftnode

import (
	"fmt"
	"path/filepath"
	"runtime/debug"

	"github.com/hashicorp/raft"

	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/raft/raftnode/snapstore"
	"lockstep/internal/raft/walstore"
	"lockstep/internal/sys/advice"
)

// check compares what is on disk with what a member must have. A node whose stores were lost or
// damaged must not vote as if it were new.
func (s *stores) check(incarnation string) error {
	v, err := s.stable.Get([]byte(incarnationKey))
	if err != nil || string(v) != incarnation {
		return fmt.Errorf("term and vote in %s are missing or not this node's: the directory is damaged; %s", filepath.Join(s.dir, stableFile), advice.Replace)
	}
	last, err := s.disk.LastIndex()
	if err != nil {
		return fmt.Errorf("read the last index in %s: %w", s.dir, err)
	}
	if last == 0 && s.hasMark(logBeganKey) {
		return fmt.Errorf("the raft log in %s is gone (was raft.log_store changed?): restore it. Otherwise %s", s.fileOf(0), advice.Replace)
	}
	if err := s.checkLog(last); err != nil {
		return fmt.Errorf("the raft log in %s: %w; %s", s.dir, err, diskguard.AdviceLost)
	}
	return nil
}

// checkLog reads the whole log. Each entry must be intact, and the log must continue the newest
// usable snapshot.
func (s *stores) checkLog(last uint64) (err error) {
	end := max(s.readMark(logEndKey), s.end.End())
	replacedUpTo := s.readMark(logCutKey)
	if last < end {
		return fmt.Errorf("%s ends at entry %d, and ended at %d when this node stopped: %w", s.fileOf(last+1), last, end, errDamaged)
	}
	first, err := s.disk.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the first index: %w", err)
	}
	if err := s.scan(first, last); err != nil {
		return err
	}
	switch snap := s.snaps.Last(); {
	case snap.Index < replacedUpTo:
		return fmt.Errorf("it was removed up to the snapshot at %d, which is gone (%s): %w", replacedUpTo, s.snaps.Missing(), errDamaged)
	case last == 0 && snap.Index > replacedUpTo && snap.Incarnation != s.snaps.Incarnation:
		return s.disk.recordGap(replacedUpTo, snap.Index) // the process ended before it recorded the gap
	case last == 0:
		return nil
	case first > snap.Index+1:
		return fmt.Errorf("%s begins at entry %d, and the newest snapshot that can be read ends at %d (%s): %w", s.fileOf(first), first, snap.Index, s.snaps.Missing(), errDamaged)
	case last < snap.Index && snap.Incarnation == s.snaps.Incarnation:
		return fmt.Errorf("%s ends at entry %d, and a snapshot was taken at %d: %w", s.fileOf(last+1), last, snap.Index, errDamaged)
	case last < snap.Index || first <= snap.Index && s.termDiffers(snap):
		// A leader's snapshot was installed, and the process ended before the log was deleted.
		s.disk.replacedUpTo.Store(snap.Index)
		return s.disk.replaceBySnapshot(snap.Index, first, last)
	}
	return nil
}

// termDiffers reports whether the log's entry at the snapshot's index has a different term than the snapshot.
func (s *stores) termDiffers(snap snapstore.Stored) bool {
	var l raft.Log
	return s.disk.read(snap.Index, &l) == nil && l.Term != snap.Term
}

// scan reads the entries from first to last.
func (s *stores) scan(first, last uint64) error {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	wal, canPeek := s.parts.(*walstore.Log)
	l := new(raft.Log)
	for i := max(first, 1); i <= last; i++ {
		// A log may have millions of small entries, and copying them would take most of the time.
		if canPeek && wal.Peek(i, l, func() bool { return stripChecksum(i, l) == nil }) {
			s.disk.sizes.Add(i, len(l.Data))
			continue
		}

		*l = raft.Log{}
		if err := s.disk.read(i, l); err != nil {
			return fmt.Errorf("%s: entry %d of %d to %d: %w: %w", s.fileOf(i), i, first, last, err, errDamaged)
		}
		s.disk.sizes.Add(i, len(l.Data))
	}
	return nil
}

// readMark returns a number from the stable store.
func (s *stores) readMark(key string) uint64 {
	v, err := s.stable.GetUint64([]byte(key))
	if err != nil {
		return 0 // it was never set
	}
	return v
}

// hasMark reports whether the stable store has a key.
func (s *stores) hasMark(key string) bool {
	v, err := s.stable.Get([]byte(key))
	return err == nil && len(v) > 0
}

// saveEnd saves the last index of the log, unless a write failed.
func (s *stores) saveEnd() error {
	s.disk.marks.mu.Lock()
	defer s.disk.marks.mu.Unlock()
	if s.guard.Failed() || !s.disk.marks.written {
		return nil
	}
	last, err := s.disk.LastIndex()
	if err == nil {
		err = s.disk.marks.stable.SetUint64([]byte(logEndKey), last)
	}
	if err != nil {
		return fmt.Errorf("save the end of the raft log: %w", err)
	}
	s.disk.marks.written = false
	return nil
}
