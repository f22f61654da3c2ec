package staging

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"lockstep/internal/segment"
)

// stagedSegment is a segment whose staged file becomes the broker's .log file.
type stagedSegment struct {
	segment.Extent
	// previousEnd is the end offset of the previous segment. It is in the file's name, so lost batches are never mistaken for a gap.
	previousEnd      int64
	checkpointedSize int64 // the size that its checkpoint covers
}

const (
	noSegment = -1 // the previousEnd of the first segment

	stagedName       = "_%d_%d_%d" // follows the id: partition, previousEnd, base offset
	checkpointSuffix = ".checkpoint"
)

func (l *Log) path(s stagedSegment) string {
	return filepath.Join(l.dir.Path, l.topic.id+fmt.Sprintf(stagedName, l.partition, s.previousEnd, s.Base))
}

func parseStagedName(name string) (partition int32, s stagedSegment, ok bool) {
	_, err := fmt.Sscanf(name, stagedName, &partition, &s.previousEnd, &s.Base)
	exact := err == nil && name == fmt.Sprintf(stagedName, partition, s.previousEnd, s.Base)
	return partition, s, exact && partition >= 0 && s.Base >= max(0, s.previousEnd)
}

// checkpoint syncs the segment and saves b's state, so that a restart need not read it again. The checkpoint itself is not synced.
func (l *Log) checkpoint(s *stagedSegment, b *segment.Builder, file *os.File) error {
	if s.Size-s.checkpointedSize < checkpointBytes {
		return nil
	}
	if err := file.Sync(); err != nil {
		return err
	}

	s.checkpointedSize = s.Size
	return l.dir.Access.writeFile(l.path(*s)+checkpointSuffix, b.Checkpoint())
}

// readCheckpoint returns nil if the segment has no valid checkpoint.
func (l *Log) readCheckpoint(s stagedSegment) *segment.Builder {
	raw, err := os.ReadFile(l.path(s) + checkpointSuffix)
	if err != nil {
		return nil
	}

	b, err := segment.Resume(raw, l.topic.limits.Get())
	if err != nil || b.Base != s.Base {
		return nil
	}
	return b
}

func (l *Log) builderAfter(previous *segment.Builder, base int64) *segment.Builder {
	if previous == nil {
		return segment.NewBuilder(base, l.topic.limits.Get())
	}
	return previous.Next(base)
}

// rebuild reads a segment from its checkpoint up to the first invalid batch, and updates s. It also returns the file's size.
func (l *Log) rebuild(s *stagedSegment, previous *segment.Builder) (*segment.Builder, int64, error) {
	f, err := open(l.path(*s), os.O_RDONLY)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}

	b := l.readCheckpoint(*s)
	switch {
	case b == nil && previous == nil && s.previousEnd != noSegment, b != nil && b.Size > info.Size():
		return nil, 0, ErrLost // a crash cannot cause this, so the files were changed from outside
	case b == nil:
		b = l.builderAfter(previous, s.Base)
	}

	s.checkpointedSize = b.Size
	err = b.Recover(f, info.Size())
	s.Extent = b.Extent
	return b, info.Size(), err
}

// rebuildExact is like rebuild, but fails unless the file still has exactly the extent in s.
func (l *Log) rebuildExact(s stagedSegment, previous *segment.Builder) (*segment.Builder, error) {
	want := s.Extent
	b, size, err := l.rebuild(&s, previous)
	if err == nil && (s.Extent != want || size != want.Size) {
		err = fmt.Errorf("%s has changed since it was written", l.path(s))
	}
	return b, err
}

// recover keeps the longest valid prefix of the log that an earlier process has left.
func (l *Log) recover() error {
	if l.recovered {
		return nil
	}
	l.recovered = true
	slices.SortFunc(l.segments, func(a, b stagedSegment) int { return cmp.Compare(a.Base, b.Base) })

	var previous *segment.Builder
	end := int64(noSegment)
	for i := range l.segments {
		s := &l.segments[i]
		if s.previousEnd != end {
			return l.truncate(i)
		}

		b, size, err := l.rebuild(s, previous)
		if err != nil {
			return err
		}
		if i > 0 && s.Size == 0 { // an empty segment must not advance the log end offset
			return l.truncate(i)
		}
		if err := l.trim(s, b, size); err != nil {
			return err
		}
		previous = b
		end = s.End
	}
	return nil
}

// trim removes a partly written batch from a recovered segment. It also grants the broker access again, in case a crash prevented that.
func (l *Log) trim(s *stagedSegment, b *segment.Builder, size int64) error {
	if l.topic.manifest.Get().Sealed {
		return nil
	}

	f, err := open(l.path(*s), os.O_WRONLY)
	if err != nil {
		return err
	}
	if size > s.Size {
		err = errors.Join(f.Truncate(s.Size), f.Sync())
	}
	return errors.Join(err, l.dir.Access.grant(f), l.checkpoint(s, b, f), f.Close())
}
