package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/internal/raft/raftnode/ballot"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/raft/raftnode/floor"
	"lockstep/internal/raft/raftnode/logcache"
	"lockstep/internal/raft/raftnode/logsize"
	"lockstep/internal/raft/walstore"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// errDamaged is wrapped by all errors about a log that is not what was written.
var errDamaged = walstore.ErrDamaged

// guardedLog is a group's log on disk. Its writes go through a diskguard.Guard, which stops the node if they fail.
//
// It adds a checksum to every entry, because neither store detects a flipped bit: raft-wal
// checks only the newest batch, and bbolt has no checksums for data. The checksum is in
// Extensions, the field that raft.Log has for middleware. Readers of guardedLog do not see it.
//
// It also keeps the entries that the node still needs, even if Raft asks to delete them; see trim.go.
type guardedLog struct {
	raft.LogStore
	guard    *diskguard.Guard
	log      hclog.Logger
	parts    partReader // for the applier, which checks what it reads
	marks    logMarks
	rules    trimRules
	floor    floor.Keeper
	sizes    logsize.Sizes
	expired  watch.Index // entries up to it are not kept for followers; see logexpiry.go
	closed   atomic.Bool // set before the store is closed
	onResize func()      // called after the log grew or shrank

	// beforeTruncate is called before Raft deletes entries that conflict with the leader's log.
	beforeTruncate func(from, to uint64) error

	// replacedUpTo is the index of an installed leader's snapshot while the log before it is
	// not deleted yet, else 0. Raft deletes it next.
	replacedUpTo atomic.Uint64
}

// newGuardedLog returns a log whose beginning is not deleted until it has rules.
func newGuardedLog(inner raft.LogStore, marks raft.StableStore, g *diskguard.Guard, log hclog.Logger) *guardedLog {
	none := func() uint64 { return 0 }
	return &guardedLog{LogStore: inner, guard: g, log: log, marks: logMarks{stable: marks},
		rules: trimRules{covered: none, limit: none}, onResize: func() {}, beforeTruncate: func(_, _ uint64) error { return nil }}
}

// logMarks are facts about the log that are kept in the stable store, to detect a missing or truncated log at startup.
type logMarks struct {
	stable raft.StableStore

	mu      sync.Mutex // guards what follows; Raft appends and deletes at the same time
	began   bool       // the log has entries
	written bool       // after it was opened
	gaps    atomic.Pointer[[]gap]
}

// noteWrite clears the saved last index before the first write.
func (m *logMarks) noteWrite() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.written {
		return nil
	}
	if err := m.stable.SetUint64([]byte(logEndKey), 0); err != nil {
		return err
	}
	m.written = true
	return nil
}

func (m *logMarks) noteBegan() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.began {
		return nil
	}
	if err := m.stable.Set([]byte(logBeganKey), []byte{1}); err != nil {
		return err
	}
	m.began = true
	return nil
}

// noteReplaced records that the log, which ended at last, is deleted on purpose: a snapshot replaces it up to index.
//
// The order matters. The mark of the snapshot comes first, then the gap. Otherwise a start from
// an older snapshot could count the deleted entries as present.
func (m *logMarks) noteReplaced(index, last uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.began = false
	if err := m.stable.SetUint64([]byte(logCutKey), index); err != nil {
		return err
	}
	return errors.Join(m.addGap(gap{last, index}), m.stable.Set([]byte(logBeganKey), []byte{}))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

const entryChecksumLen = 4

func entryChecksum(l *raft.Log, extensions []byte) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)

	// This is crc32.Checksum, which would move head to the heap for every entry that a start reads.
	sum := ^uint32(0)
	for _, b := range head {
		sum = castagnoli[byte(sum)^b] ^ sum>>8
	}
	sum = crc32.Update(^sum, castagnoli, l.Data)
	return crc32.Update(sum, castagnoli, extensions)
}

// withChecksums returns copies of the entries with checksums. Raft still uses the originals.
func withChecksums(ls []*raft.Log) []*raft.Log {
	copies := make([]raft.Log, len(ls))
	out := make([]*raft.Log, len(ls))
	for i, l := range ls {
		ext := make([]byte, 0, len(l.Extensions)+entryChecksumLen)
		ext = append(ext, l.Extensions...)
		copies[i] = *l
		copies[i].Extensions = binary.BigEndian.AppendUint32(ext, entryChecksum(l, l.Extensions))
		out[i] = &copies[i]
	}
	return out
}

func stripChecksum(index uint64, l *raft.Log) error {
	n := len(l.Extensions) - entryChecksumLen
	if n < 0 || l.Index != index || entryChecksum(l, l.Extensions[:n]) != binary.BigEndian.Uint32(l.Extensions[n:]) {
		return fmt.Errorf("entry %d is not what was written: %w", index, errDamaged)
	}
	l.Extensions = l.Extensions[:n]
	if n == 0 {
		l.Extensions = nil
	}
	return nil
}

// StoreLog implements raft.LogStore.
func (s *guardedLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *guardedLog) StoreLogs(ls []*raft.Log) error {
	err := s.guard.Write("write the raft log", func() error {
		if err := s.marks.noteWrite(); err != nil {
			return err
		}
		failpoint.Hit(failpoint.StoreBefore)
		if err := s.LogStore.StoreLogs(withChecksums(ls)); err != nil {
			return err
		}
		failpoint.Hit(failpoint.StoreAfter)
		return s.marks.noteBegan()
	})
	if err != nil {
		return err
	}
	for _, l := range ls {
		s.sizes.Add(l.Index, len(l.Data))
	}
	s.onResize()
	return nil
}

// GetLog implements raft.LogStore. If an entry is damaged, the node stops, because it must not
// vote on such a log.
func (s *guardedLog) GetLog(index uint64, l *raft.Log) error {
	err := s.read(index, l)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) || s.closed.Load() {
		return err
	}
	err = fmt.Errorf("read the raft log: %w; %s", err, diskguard.AdviceLost)
	s.guard.Fail(err)
	return err
}

// read reads an entry and checks it. bbolt panics at a damaged page.
func (s *guardedLog) read(index uint64, l *raft.Log) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("entry %d: %v: %w", index, p, errDamaged)
		}
	}()
	if err := s.LogStore.GetLog(index, l); err != nil {
		return err
	}
	return stripChecksum(index, l)
}

// raftLog is the log for Raft. If an entry cannot be read, it ends the calling goroutine. If it
// returned the error, Raft would panic, and the process would end before the node reports the
// cause and closes its connections.
type raftLog struct {
	*logcache.Log
	guard  *diskguard.Guard
	floor  *floor.Keeper
	ballot *ballot.Store
	// beforeWrite is called by Raft's main loop.
	beforeWrite func([]*raft.Log)
}

// StoreLogs implements raft.LogStore.
func (s raftLog) StoreLogs(ls []*raft.Log) error {
	if err := s.ballot.Flush(); err != nil {
		return err
	}

	s.beforeWrite(ls)
	return s.Log.StoreLogs(ls)
}

// DeleteRange implements raft.LogStore.
func (s raftLog) DeleteRange(from, to uint64) error {
	if err := s.ballot.Flush(); err != nil {
		return err
	}
	return s.Log.DeleteRange(from, to)
}

// GetLog implements raft.LogStore. For the last entry of an installed snapshot, which the log never held, it may return a
// placeholder with the right term. Raft needs only the term of that entry.
func (s raftLog) GetLog(index uint64, l *raft.Log) error {
	err := s.Log.GetLog(index, l)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) && s.guard.Failed() {
		runtime.Goexit()
	}
	if term, ok := s.floor.TermOf(index); ok && errors.Is(err, raft.ErrLogNotFound) {
		*l = raft.Log{Index: index, Term: term, Type: raft.LogNoop}
		return nil
	}
	return err
}

// IsMonotonic implements raft.MonotonicLogStore. Raft then deletes the whole log after it
// installed a snapshot. raft-wal requires that. With boltdb, Raft would otherwise keep entries
// before a gap, and the next start would take the gap for damage.
func (raftLog) IsMonotonic() bool { return true }
