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

// staged is a staged segment. Its file becomes the .log file.
type staged struct {
	segment.Extent
	// follows is the end of the segment before it. It is part of the file's name, so that lost batches are never taken for a gap.
	follows      int64
	checkpointed int64 // the size that its checkpoint covers
}

const (
	noSegment = -1 // what the first segment follows

	stagedName       = "_%d_%d_%d" // after the id: partition, follows, base offset
	checkpointSuffix = ".checkpoint"
)

func (l *Log) path(s staged) string {
	return filepath.Join(l.dir.Path, l.topic.id+fmt.Sprintf(stagedName, l.partition, s.follows, s.Base))
}

func parseStagedName(name string) (partition int32, s staged, ok bool) {
	_, err := fmt.Sscanf(name, stagedName, &partition, &s.follows, &s.Base)
	exact := err == nil && name == fmt.Sprintf(stagedName, partition, s.follows, s.Base)
	return partition, s, exact && partition >= 0 && s.Base >= max(0, s.follows)
}

// checkpoint saves reading the segment again. It is written once the batches are durable, and need not be durable itself.
func (l *Log) checkpoint(s *staged, b *segment.Builder, file *os.File) error {
	if s.Size-s.checkpointed < checkpointBytes {
		return nil
	}
	if err := file.Sync(); err != nil {
		return err
	}

	s.checkpointed = s.Size
	return l.dir.Access.writeFile(l.path(*s)+checkpointSuffix, b.Checkpoint())
}

// readCheckpoint returns nil if the segment has no valid one.
func (l *Log) readCheckpoint(s staged) *segment.Builder {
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

// rebuild reads a segment from its checkpoint on, as far as it is valid, and updates s. It also returns the file's size.
func (l *Log) rebuild(s *staged, previous *segment.Builder) (*segment.Builder, int64, error) {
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
	case b == nil && previous == nil && s.follows != noSegment, b != nil && b.Size > info.Size():
		return nil, 0, ErrLost // no crash does this
	case b == nil:
		b = l.builderAfter(previous, s.Base)
	}

	s.checkpointed = b.Size
	err = b.Recover(f, info.Size())
	s.Extent = b.Extent
	return b, info.Size(), err
}

// rebuildWhole is rebuild for a segment whose extent is known.
func (l *Log) rebuildWhole(s staged, previous *segment.Builder) (*segment.Builder, error) {
	want := s.Extent
	b, size, err := l.rebuild(&s, previous)
	if err == nil && (s.Extent != want || size != want.Size) {
		err = fmt.Errorf("%s has changed since it was written", l.path(s))
	}
	return b, err
}

// recover keeps the longest valid beginning of the log that an earlier process left.
func (l *Log) recover() error {
	if l.recovered {
		return nil
	}
	l.recovered = true
	slices.SortFunc(l.segments, func(a, b staged) int { return cmp.Compare(a.Base, b.Base) })

	var previous *segment.Builder
	end := int64(noSegment)
	for i := range l.segments {
		s := &l.segments[i]
		if s.follows != end {
			return l.cut(i)
		}

		b, size, err := l.rebuild(s, previous)
		if err != nil {
			return err
		}
		if i > 0 && s.Size == 0 { // its name alone must not move the log's end
			return l.cut(i)
		}
		if err := l.trim(s, b, size); err != nil {
			return err
		}
		previous, end = b, s.End
	}
	return nil
}

// trim cuts a torn batch from a recovered segment. It also grants access again, since a crash may have come before that.
func (l *Log) trim(s *staged, b *segment.Builder, size int64) error {
	if l.topic.note.Get().Sealed {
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
