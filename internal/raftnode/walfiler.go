package raftnode

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// walFiler opens the segments of raft-wal. If Raft truncates a segment, as it does after a
// failover, raft-wal 0.4.0 seals it without an index, and cannot read it after a restart.
// walFiler reads such a segment by scanning its frames. It ignores the truncated entries, which
// are still in the file.
type walFiler struct {
	types.SegmentFiler
	files    types.VFS
	dir      string
	rotation *rotation
}

// Create implements types.SegmentFiler.
func (f walFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.Create(info)
	return w, f.rotation.remember(err)
}

// RecoverTail implements types.SegmentFiler. It accepts only the damage that a crash can cause.
// Then it syncs the segment. Entries that a killed process had written but not synced count
// from now on, and a full segment is not written again. A power cut would otherwise leave a
// hole in the log.
func (f walFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.RecoverTail(info)
	if err != nil {
		return nil, err
	}
	name := segment.FileName(info)
	if err := viewFile(filepath.Join(f.dir, name), checkTorn); err != nil {
		return nil, fmt.Errorf("segment %s after entry %d: %w; %s", name, w.LastIndex(), err, adviceLost)
	}
	if err := f.sync(name); err != nil {
		return nil, errors.Join(fmt.Errorf("sync segment %s: %w", name, err), w.Close())
	}
	return w, nil
}

func (f walFiler) sync(name string) error {
	file, err := f.files.OpenWriter(f.dir, name)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// Open implements types.SegmentFiler.
func (f walFiler) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	if info.IndexStart != 0 {
		return f.SegmentFiler.Open(info)
	}
	tail, err := f.SegmentFiler.RecoverTail(info)
	if err != nil {
		return nil, err
	}
	return truncatedSegment{tail, info.MaxIndex}, nil
}

// truncatedSegment is a segment without the entries above max.
type truncatedSegment struct {
	types.SegmentReader
	max uint64
}

// GetLog implements types.SegmentReader.
func (s truncatedSegment) GetLog(index uint64) (*types.PooledBuffer, error) {
	if index > s.max {
		return nil, types.ErrNotFound
	}
	return s.SegmentReader.GetLog(index)
}

// walLog hides deleted entries. raft-wal 0.4.0 still returns entries before its first index if
// they are in the newest segment. Raft would send them to a follower that needs a snapshot.
type walLog struct {
	*wal.WAL
	rotation *rotation
}

// GetLog implements raft.LogStore.
func (w walLog) GetLog(index uint64, l *raft.Log) error {
	first, err := w.FirstIndex()
	if err != nil {
		return err
	}
	if index < first {
		return raft.ErrLogNotFound
	}
	return w.WAL.GetLog(index, l)
}
