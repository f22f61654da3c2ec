package walstore

import (
	"cmp"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"
)

// ErrDamaged is wrapped by all errors about a log that is not what was written.
var ErrDamaged = errors.New("the raft log is damaged")

// Config of a Log.
type Config struct {
	Dir          string
	SegmentBytes int
	SegmentAge   time.Duration // the next append seals a segment of this age; 0: only a full one
	Logger       hclog.Logger

	// Files and Meta let tests inject disk faults. Both are nil otherwise.
	Files Files
	Meta  func(types.MetaStore) types.MetaStore
}

// Log is a raft.LogStore. Any goroutine may call its methods.
type Log struct {
	*wal.WAL
	filer *filer

	storing sync.Mutex // held by StoreLogs and DeleteRange; guards filer.incoming
}

// Open opens or creates a log.
func Open(c Config) (*Log, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, err
	}
	f := &filer{dir: c.Dir, maxAge: c.SegmentAge, files: cmp.Or[Files](c.Files, NewDisk(c.Logger))}
	var err error
	if f.list, err = openList(f); err != nil {
		return nil, err
	}
	var meta types.MetaStore = f.list
	if c.Meta != nil {
		meta = c.Meta(meta)
	}

	l := &Log{filer: f}
	err = finishRotation(meta, f, c.SegmentBytes)
	if err == nil {
		l.WAL, err = wal.Open(c.Dir, wal.WithMetaStore(meta), wal.WithSegmentFiler(f), wal.WithSegmentSize(c.SegmentBytes), wal.WithLogger(c.Logger))
	}
	if err != nil {
		return nil, errors.Join(err, meta.Close())
	}
	return l, nil
}

// Close closes the log.
func (l *Log) Close() error {
	defer l.filer.buffer.release()
	return l.WAL.Close()
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore. It returns when the entries are on disk.
//
// raft-wal would copy each entry into a new buffer, which costs as much as writing it. So it gets placeholders with only the
// indexes, and the appender encodes the real entries directly into the write buffer.
func (l *Log) StoreLogs(es []*raft.Log) error {
	l.storing.Lock()
	defer l.storing.Unlock()
	blanks := make([]raft.Log, len(es))
	pointers := make([]*raft.Log, len(es))
	for i, e := range es {
		blanks[i].Index = e.Index
		pointers[i] = &blanks[i]
	}
	l.filer.incoming = es
	defer func() { l.filer.incoming = nil }()
	return l.filer.rotation.cause(l.WAL.StoreLogs(pointers))
}

// DeleteRange implements raft.LogStore. raft-wal waits once for the goroutine that begins the next segment, and releases its lock
// meanwhile. No append may seal another segment in that time.
func (l *Log) DeleteRange(from, to uint64) error {
	l.storing.Lock()
	defer l.storing.Unlock()
	return l.WAL.DeleteRange(from, to)
}

// GetLog implements raft.LogStore. raft-wal still returns entries before its first index if
// they are in the newest segment. Raft would send them to a follower that needs a snapshot.
func (l *Log) GetLog(index uint64, e *raft.Log) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	if index < first {
		return raft.ErrLogNotFound
	}
	return l.WAL.GetLog(index, e)
}
