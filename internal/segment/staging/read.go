package staging

import (
	"fmt"
	"os"
	"slices"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/kafkawire"
)

// cursor records where the last read ended, so that a sequential read needs no index lookup.
type cursor struct{ base, offset, position int64 }

// Last returns the last batch, or nil if there is none. It also returns nil after an error, which the Log's next call reports.
func (l *Log) Last() (last kafkawire.Batch) {
	err := l.do(func() (err error) {
		if len(l.segments) > 0 {
			s := *l.active()
			last, err = l.read(s, s.LastPosition, s.Base, s.End, 0)
		}
		return err
	})
	if err != nil {
		return nil
	}
	return last
}

// Read returns up to maxBytes of whole batches, but at least one, as broker.Reader.Range does. It starts with the batch that
// contains or follows offset from, and stops before offset to. It returns broker.ErrNoBatch if from is outside the log.
func (l *Log) Read(from, to int64, maxBytes int32) (batches []byte, err error) {
	outOfRange := false
	err = l.do(func() (err error) {
		outOfRange = from < l.bounds().Start || from > l.end()
		i := slices.IndexFunc(l.segments, func(s stagedSegment) bool { return s.End > from })
		if !outOfRange && i >= 0 && from < to {
			s := l.segments[i]
			batches, err = l.read(s, l.position(s, from), from, to, int64(maxBytes))
		}
		return err
	})
	if outOfRange {
		return nil, fmt.Errorf("read staged batches of %s/%d from %d: %w", l.topic.key.Name, l.partition, from, broker.ErrNoBatch)
	}
	return batches, err
}

// position returns a position in the segment's file from which a scan finds the offset.
func (l *Log) position(s stagedSegment, offset int64) int64 {
	if l.lastRead.base == s.Base && l.lastRead.offset == offset {
		return l.lastRead.position
	}

	b := l.builder
	if b == nil || b.Base != s.Base {
		b = l.readCheckpoint(s)
	}
	if b == nil {
		return 0
	}
	return b.Position(offset)
}

func (l *Log) read(s stagedSegment, position, from, to, maxBytes int64) (batches []byte, err error) {
	if l.out != nil {
		if err := l.out.flush(); err != nil {
			return nil, err
		}
	}
	f, err := open(l.path(s), os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	scan := segment.NewScanner(f, position, s.Size)
	end := position
	for scan.Next() && scan.Header.BaseOffset() < to {
		if end > position && scan.At+scan.Size-position > maxBytes {
			break
		}

		end = scan.At + scan.Size
		l.lastRead = cursor{base: s.Base, offset: segment.LastOffset(scan.Header) + 1, position: end}
		if l.lastRead.offset <= from {
			position = end
		}
	}
	if scan.Err() != nil || end == position {
		return nil, scan.Err()
	}

	batches = make([]byte, end-position)
	_, err = f.ReadAt(batches, position)
	return kafkawire.FillersAsMade(batches), err
}
