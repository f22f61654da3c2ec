package walstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"lockstep/internal/sys/boltfile"
)

// newestKey is the key of the newest record, in the same bucket as raft-wal's list. Older builds ignore it.
const newestKey = "lockstep-newest"

// newest records that the newest segment's file was durably created, and its size. Without it a lost file would go unnoticed:
// raft-wal lists a segment before creating the file, and so blames a missing or empty file on a crash.
type newest struct {
	ID   uint64 `json:"id"`
	Size int64  `json:"size"`
}

// segmentList is raft-wal's list of segments, with a checksum. It implements types.MetaStore.
type segmentList struct {
	*boltfile.File
	rotation *rotation
}

// openList opens or creates the list. It fails if segments exist without a list, because raft-wal would delete them.
func openList(f *filer) (segmentList, error) {
	path := filepath.Join(f.dir, metadb.FileName)
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		switch segments, err := f.List(); {
		case err != nil:
			return segmentList{}, err
		case len(segments) > 0:
			return segmentList{}, fmt.Errorf("%s is missing: %w", path, ErrDamaged)
		}
	}
	file, err := boltfile.Open(path, metadb.MetaBucket, metadb.StableBucket)
	if errors.Is(err, boltfile.ErrDamaged) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return segmentList{file, &f.rotation}, err
}

func (l segmentList) get(key string, to any) error {
	raw, err := l.Get(metadb.MetaBucket, []byte(key))
	if err != nil || raw == nil {
		return err
	}
	if err := json.Unmarshal(raw, to); err != nil {
		return fmt.Errorf("%s: %w: %w", l.Path(), err, ErrDamaged)
	}
	return nil
}

func (l segmentList) put(key string, value any) error {
	raw, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return l.Update(func(tx *boltfile.Tx) error { return tx.Put(metadb.MetaBucket, []byte(key), raw) })
}

// Load implements types.MetaStore.
func (l segmentList) Load(string) (s types.PersistentState, err error) {
	err = l.get(metadb.MetaKey, &s)
	return s, err
}

// CommitState implements types.MetaStore.
func (l segmentList) CommitState(s types.PersistentState) error {
	return l.rotation.remember(l.put(metadb.MetaKey, s))
}

// GetStable implements types.MetaStore. Term and vote are kept elsewhere.
func (segmentList) GetStable([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }

// SetStable implements types.MetaStore.
func (segmentList) SetStable(_, _ []byte) error { return errors.ErrUnsupported }

// noteNewest records that a segment's file exists. Call it after syncing the file, and before appending to it.
func (l segmentList) noteNewest(dir string, info types.SegmentInfo) error {
	file, err := os.Stat(filepath.Join(dir, segment.FileName(info)))
	if err != nil {
		return err
	}
	return l.put(newestKey, newest{info.ID, min(file.Size(), int64(info.SizeLimit))})
}

// checkNewest returns an error if the file of the newest segment is missing or truncated. noted is false if a crash or an older
// build left no note of it.
func (l segmentList) checkNewest(dir string, info types.SegmentInfo) (noted bool, err error) {
	var was *newest
	if err := l.get(newestKey, &was); err != nil || was == nil || was.ID != info.ID {
		return false, err
	}
	path := filepath.Join(dir, segment.FileName(info))
	switch file, err := os.Stat(path); {
	case errors.Is(err, os.ErrNotExist):
		return true, fmt.Errorf("%s is missing: %w", path, ErrDamaged)
	case err != nil:
		return true, err
	case file.Size() < was.Size:
		return true, fmt.Errorf("%s has %d bytes, but had %d before: %w", path, file.Size(), was.Size, ErrDamaged)
	}
	return true, nil
}

// FileOf returns the segment that has an entry, or would get it.
func (l *Log) FileOf(index uint64) string {
	path := l.filer.dir
	s, _ := l.filer.list.Load(path) // without the list, the directory is named
	for i, info := range s.Segments {
		if i == 0 || info.BaseIndex <= index {
			path = filepath.Join(l.filer.dir, segment.FileName(info))
		}
	}
	return path
}
