// Package spool stores a partition's newly committed batches while the local broker copies the partition's older records from a
// peer.
//
// A broker appends only in order, so it cannot take the new batches yet. If they stayed in the Raft log, no entry of the whole
// Raft group could be trimmed. They therefore move to checksummed files for each partition, which stand in for this node's Raft
// log.
//
// The invariant is that a copy takes no committed record off this node's disks. A batch leaves the Raft log only after it is
// synced to the spool, and leaves the spool only after the broker has flushed it. Each file begins with the partition's state
// before its first batch, against which the copy of the older records is verified.
package spool

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/sys/durable"
)

// Spool has the files of one Raft group. One goroutine calls Save, Release and Shrink; any may call the other methods.
type Spool struct {
	dir string

	mu    sync.Mutex           // guards what follows
	logs  map[fsm.TP][]segment // each continues the one before it; a slice is never modified
	bytes int64
}

// Open lists the files in a directory, which is created when it is first needed. It reads only each partition's last segment.
func Open(dir string) (*Spool, error) {
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open the spool: %w", err)
	}

	found := make(map[fsm.TP][]segment)
	for _, file := range files {
		seg, ours := parseName(dir, file.Name())
		if !ours {
			continue
		}

		info, err := file.Info()
		if err != nil {
			return nil, fmt.Errorf("open the spool: %w", err)
		}
		seg.size = info.Size()
		found[seg.tp] = append(found[seg.tp], seg)
	}

	s := &Spool{dir: dir, logs: make(map[fsm.TP][]segment)}
	for tp, log := range found {
		log, err := findEnds(log)
		if err != nil {
			return nil, fmt.Errorf("open the spool: %w", err)
		}
		s.set(tp, log)
	}
	return s, nil
}

// findEnds orders a partition's segments, and sets where each ends. A crash may have torn the last.
func findEnds(log []segment) ([]segment, error) {
	slices.SortFunc(log, func(a, b segment) int { return cmp.Compare(a.from.offset, b.from.offset) })
	last := len(log) - 1
	for i := range last {
		log[i].to = log[i+1].from
	}

	var err error
	log[last], err = log[last].upTo(beyondEveryLog)
	return log, err
}

func (s *Spool) get(tp fsm.TP) []segment {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logs[tp]
}

func (s *Spool) set(tp fsm.TP, log []segment) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.bytes += sizeOf(log) - sizeOf(s.logs[tp])
	if len(log) == 0 {
		delete(s.logs, tp)
	} else {
		s.logs[tp] = log
	}
}

func (s *Spool) partitions() []fsm.TP {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.logs))
}

func sizeOf(log []segment) (bytes int64) {
	for _, seg := range log {
		bytes += seg.size
	}
	return bytes
}

// above returns the segments that end above an offset.
func above(log []segment, offset int64) []segment {
	for len(log) > 0 && log[0].to.offset <= offset {
		log = log[1:]
	}
	return log
}

// Bytes returns the size of all files.
func (s *Spool) Bytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

// BytesAbove returns about how much the spool has of a partition from an offset on.
func (s *Spool) BytesAbove(tp fsm.TP, offset int64) int64 { return sizeOf(above(s.get(tp), offset)) }

// NextFile returns the end offset of the first file that Read(from) would read. A caller uses it to skip a damaged file.
func (s *Spool) NextFile(tp fsm.TP, from int64) int64 {
	if log := above(s.get(tp), from); len(log) > 0 {
		return log[0].to.offset
	}
	return beyondEveryLog
}

// Frees reports whether Release would delete a file.
func (s *Spool) Frees(keepFrom map[fsm.TP]int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	for tp, log := range s.logs {
		if offset, listed := keepFrom[tp]; !listed || log[0].to.offset <= offset {
			return true
		}
	}
	return false
}

// Release deletes the files of all partitions that are not in keepFrom. For a partition in keepFrom, it deletes the files that end
// at or below the given offset.
func (s *Spool) Release(keepFrom map[fsm.TP]int64) error {
	var unwanted []segment
	for _, tp := range s.partitions() {
		log := s.get(tp)
		var kept []segment
		if offset, listed := keepFrom[tp]; listed {
			kept = above(log, offset)
		}

		s.set(tp, kept)
		unwanted = append(unwanted, log[:len(log)-len(kept)]...)
	}
	return s.remove(unwanted)
}

// Shrink deletes partitions, the largest first, until at most bytes are left.
func (s *Spool) Shrink(bytes int64) error {
	all := s.partitions()
	slices.SortFunc(all, func(a, b fsm.TP) int { return cmp.Compare(sizeOf(s.get(b)), sizeOf(s.get(a))) })

	var unwanted []segment
	for _, tp := range all {
		if s.Bytes() <= bytes {
			break
		}
		unwanted = append(unwanted, s.get(tp)...)
		s.set(tp, nil)
	}
	return s.remove(unwanted)
}

// remove syncs the directory, because a segment that came back after a crash would seem to be continued by a newer one.
func (s *Spool) remove(unwanted []segment) error {
	if len(unwanted) == 0 {
		return nil
	}

	var failed error
	for _, seg := range unwanted {
		if err := os.Remove(seg.path()); !errors.Is(err, fs.ErrNotExist) {
			failed = cmp.Or(failed, err)
		}
	}
	return errors.Join(failed, durable.Sync(s.dir))
}

// endingAt returns the segments of a partition that lead to end, or nil if the spool does not lead to end. It compares hashes as
// well as offsets, because a truncation may have given the same offsets to other batches, possibly in entries that a leader's
// snapshot skipped.
func (s *Spool) endingAt(tp fsm.TP, end point) ([]segment, error) {
	log := s.get(tp)
	i := slices.IndexFunc(log, func(seg segment) bool { return seg.from.offset < end.offset && end.offset <= seg.to.offset })
	if i < 0 {
		return nil, nil
	}

	last := log[i]
	if last.to != end {
		var err error
		last, err = last.upTo(end.offset)
		if err != nil || last.to != end {
			return nil, err
		}
	}
	return append(slices.Clone(log[:i]), last), nil
}
