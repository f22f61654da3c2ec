// Package logend detects a Raft log that has lost acknowledged entries at its end.
//
// Such a log looks like one whose last write was torn by a crash, which is harmless. To tell the two apart, a separate file records
// an index that the log has reached. The file is written after entries are durable and before they are acknowledged. It needs no
// fsync, because any older value is still a valid lower bound. Only lowering the index is synced, before entries are deleted.
package logend

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
)

// File is the name of the file that holds the note, an index that the log has reached. Its format is: index 8 | CRC-32 4,
// big-endian.
const File = "log-end"

const noteLen = 12

// Log is a raft.LogStore that updates the note whenever the end of the log moves.
type Log struct {
	raft.LogStore
	file *os.File

	// OnOverwritten is called if another process has changed the note, as when it copies an older data_dir over this one. That
	// keeps the inodes, so only the content shows it. Set it before the first write.
	OnOverwritten func(path string)

	mu  sync.Mutex // guards what follows, and orders the writes
	end uint64
	raw [noteLen]byte // what the file should hold
}

// Open reads the note in dir. A missing or damaged note counts as 0, and the next append overwrites it.
func Open(dir string, log raft.LogStore) (*Log, error) {
	file, err := os.OpenFile(filepath.Join(dir, File), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	stopAccessTimes(file)
	var raw [noteLen]byte
	if _, err := file.ReadAt(raw[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.Join(err, file.Close())
	}
	l := &Log{LogStore: log, file: file, OnOverwritten: func(string) {}, raw: raw}
	if end := binary.BigEndian.Uint64(raw[:]); raw == encode(end) {
		l.end = end
	}
	return l, nil
}

func encode(end uint64) (raw [noteLen]byte) {
	binary.BigEndian.PutUint64(raw[:], end)
	binary.BigEndian.PutUint32(raw[8:], crc32.ChecksumIEEE(raw[:8]))
	return raw
}

// Close closes the note, not the log.
func (l *Log) Close() error { return l.file.Close() }

// End returns an index that the log has reached.
func (l *Log) End() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end
}

// Lower lowers the note to end, and syncs it.
func (l *Log) Lower(end uint64) error {
	if err := l.note(end); err != nil {
		return err
	}
	return l.file.Sync()
}

func (l *Log) note(end uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.compare()
	raw := encode(end)
	if _, err := l.file.WriteAt(raw[:], 0); err != nil {
		return fmt.Errorf("record the end of the raft log: %w", err)
	}
	l.end = end
	l.raw = raw
	return nil
}

// Check calls OnOverwritten if the note has been changed. Each write does so too.
func (l *Log) Check() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.compare()
}

// compare calls OnOverwritten if the file differs from what was last written. It ignores read errors, because the next write
// reports a failed disk. The caller holds mu.
func (l *Log) compare() {
	var raw [noteLen]byte
	if _, err := l.file.ReadAt(raw[:], 0); (err == nil || errors.Is(err, io.EOF)) && raw != l.raw {
		l.OnOverwritten(l.file.Name())
	}
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l *Log) StoreLogs(es []*raft.Log) error {
	if err := l.LogStore.StoreLogs(es); err != nil || len(es) == 0 {
		return err
	}
	return l.note(es[len(es)-1].Index)
}

// DeleteRange implements raft.LogStore.
func (l *Log) DeleteRange(from, to uint64) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	last, err := l.LastIndex()
	switch {
	case err != nil || to < last || from > last:
	case from <= first:
		err = l.Lower(0)
	default:
		err = l.Lower(from - 1)
	}
	if err != nil {
		return err
	}
	return l.LogStore.DeleteRange(from, to)
}
