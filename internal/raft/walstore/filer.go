package walstore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	walsegment "github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// filer creates, opens and deletes the segments of one log. It implements types.SegmentFiler.
type filer struct {
	dir      string
	files    Files
	maxAge   time.Duration
	list     segmentList
	buffer   writeBuffer
	blocks   blockCache
	rotation rotation
	opened   openSegments
	incoming []*raft.Log // what Log.StoreLogs is storing
}

// List implements types.SegmentFiler.
func (f *filer) List() (map[uint64]uint64, error) { return walsegment.NewFiler(f.dir, fs.New()).List() }

// Delete implements types.SegmentFiler.
func (f *filer) Delete(baseIndex, id uint64) error {
	f.opened.remove(id)
	return f.files.Delete(f.dir, walsegment.FileName(types.SegmentInfo{BaseIndex: baseIndex, ID: id}))
}

// Create implements types.SegmentFiler.
func (f *filer) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	file, err := f.files.Create(f.dir, walsegment.FileName(info), uint64(info.SizeLimit))
	if err != nil {
		return nil, f.rotation.remember(err)
	}
	if err = file.Sync(); err == nil {
		err = f.list.noteNewest(f.dir, info)
	}
	if err != nil {
		return nil, f.rotation.remember(errors.Join(err, file.Close()))
	}

	s := &segmentFile{info: info, file: file, blocks: &f.blocks}
	f.opened.add(s)
	return &appender{segmentFile: s, buffer: &f.buffer, maxAge: f.maxAge, incoming: &f.incoming}, nil
}

// RecoverTail implements types.SegmentFiler. It accepts only the damage that a crash can cause. Then it syncs the segment,
// because entries that a killed process wrote but did not sync now count as stored, and a full segment is never synced again.
// A power cut would otherwise leave a gap in the log.
func (f *filer) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	noted, err := f.list.checkNewest(f.dir, info)
	if err != nil {
		return nil, err
	}
	a := &appender{buffer: &f.buffer, maxAge: f.maxAge, incoming: &f.incoming}
	err = f.open(info, func(s *segmentFile, path string) error {
		a.segmentFile = s
		if err := viewFile(path, a.recover); err != nil {
			return fmt.Errorf("after entry %d: %w", s.LastIndex(), err)
		}
		if err := s.file.Sync(); err != nil || noted {
			return err
		}
		return f.list.noteNewest(f.dir, info)
	})
	if err != nil {
		return nil, err
	}
	return a, nil
}

// Open implements types.SegmentFiler. A segment that Raft has truncated, as it does after a failover, has no index (see
// appender.ForceSeal). It is read by its frames, without the truncated entries, which are still in the file.
func (f *filer) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	var opened *segmentFile
	err := f.open(info, func(s *segmentFile, path string) error {
		opened = s
		s.complete = true
		head := make([]byte, fileHeaderLen)
		if _, err := s.file.ReadAt(head, 0); err != nil {
			return fmt.Errorf("read its header: %w: %w", err, ErrDamaged)
		}
		if err := checkFileHeader(head, info); err != nil {
			return err
		}
		s.file.Finish()
		if info.IndexStart != 0 {
			s.count = info.MaxIndex + 1 - info.BaseIndex
			s.indexStart = info.IndexStart
			return nil
		}
		return viewFile(path, func(raw []byte) error {
			s.offsets = entryOffsets(raw)
			s.count = min(uint64(len(s.offsets)), info.MaxIndex+1-info.BaseIndex)
			return nil
		})
	})
	if errors.Is(err, os.ErrNotExist) {
		err = fmt.Errorf("%w: %w", err, ErrDamaged)
	}
	if err != nil {
		return nil, err
	}
	return opened, nil
}

// open opens a segment's file and calls load. It closes the file if that fails.
func (f *filer) open(info types.SegmentInfo, load func(s *segmentFile, path string) error) error {
	name := walsegment.FileName(info)
	file, err := f.files.Open(f.dir, name)
	if err != nil {
		return err
	}

	s := &segmentFile{info: info, file: file, blocks: &f.blocks}
	if err := load(s, filepath.Join(f.dir, name)); err != nil {
		return errors.Join(fmt.Errorf("segment %s: %w", name, err), file.Close())
	}
	f.opened.add(s)
	return nil
}

func checkFileHeader(raw []byte, info types.SegmentInfo) error {
	if !bytes.HasPrefix(raw, fileHeader(info)) {
		return fmt.Errorf("the file's header does not belong to this segment: %w", ErrDamaged)
	}
	return nil
}
