package staging

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"lockstep/internal/segment"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/failpoint"
	"lockstep/kafkawire"
)

// checkpointBytes is the amount of new data at which a sync and a checkpoint become cheaper than rereading it after a restart.
const checkpointBytes = 1 << 20

var errSealed = errors.New("the staged segment files are sealed")

// Log is the staged log of one partition. It holds a file descriptor and buffers only between an Append and Close. A disk error,
// or a batch that a broker could not load, fails the whole Topic with ErrUnusable.
type Log struct {
	topic     *Topic
	partition int32
	dir       logDir

	mu        sync.Mutex // guards the fields below, because the Topic may be discarded at any time
	segments  []stagedSegment
	recovered bool             // whether recover has compared segments with the files
	builder   *segment.Builder // indexes the last segment; nil while the log is closed
	out       *writer          // nil while the log is closed
	lastRead  cursor
}

// do calls step with the log locked. An error from step fails the whole topic.
func (l *Log) do(step func() error) error {
	l.mu.Lock()
	err := l.topic.err()
	if err == nil {
		err = step()
	}
	l.mu.Unlock()

	if err != nil {
		return l.topic.fail(err)
	}
	return nil
}

// change is like do, for a step that modifies the files. It rejects sealed files, because the broker may have opened them.
func (l *Log) change(step func() error) error {
	if l.topic.manifest.Get().Sealed && l.topic.err() == nil {
		return errSealed
	}
	return l.do(step)
}

// End returns the log end offset.
func (l *Log) End() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end()
}

func (l *Log) end() int64 {
	if len(l.segments) == 0 {
		return 0
	}
	return l.active().End
}

func (l *Log) active() *stagedSegment { return &l.segments[len(l.segments)-1] }

func (l *Log) bounds() bounds {
	if len(l.segments) == 0 {
		return bounds{}
	}

	b := bounds{Start: l.segments[0].Base, End: l.end()}
	for _, s := range l.segments {
		b.Bytes += s.Size
	}
	return b
}

// StartAt sets the log start offset of an empty log. Without this call, a log starts at its first batch.
func (l *Log) StartAt(offset int64) error {
	return l.change(func() error {
		if offset < 0 || l.bounds().Bytes > 0 {
			return fmt.Errorf("a log that ends at offset %d cannot start at %d", l.end(), offset)
		}
		if err := l.reset(); err != nil {
			return err
		}
		return errors.Join(l.roll(offset), l.close())
	})
}

// Append adds a batch at an offset that is not below End. It keeps no reference to body.
func (l *Log) Append(base int64, head [kafkawire.BatchHeaderLen]byte, body []byte) error {
	if refused := l.topic.area.cfg.RefusedCodecs; refused != nil {
		head, body = kafkawire.FillerFor(refused(), head, body)
	}
	segment.Place(head[:], base)
	err := l.change(func() error { return l.append(head[:], body) })
	l.topic.hit(failpoint.SegmentsAppended)
	return err
}

func (l *Log) append(header kafkawire.Batch, body []byte) error {
	if header.BaseOffset() < l.end() {
		return fmt.Errorf("a batch at offset %d is below the log end offset %d", header.BaseOffset(), l.end())
	}
	if err := l.reopen(); err != nil {
		return err
	}
	if l.builder == nil || !l.builder.Fits(header) {
		if err := l.roll(header.BaseOffset()); err != nil {
			return err
		}
	}

	if err := l.builder.Add(header, body); err != nil {
		return err
	}
	l.active().Extent = l.builder.Extent
	return l.out.write(header, body)
}

// reopen prepares the last segment of a closed log for appends.
func (l *Log) reopen() error {
	if l.builder != nil || len(l.segments) == 0 {
		return nil
	}

	from := len(l.segments) - 1
	for from > 0 && l.segments[from].checkpointedSize == 0 {
		from--
	}
	var b *segment.Builder
	for _, s := range l.segments[from:] {
		var err error
		if b, err = l.rebuildExact(s, b); err != nil {
			return err
		}
	}

	f, err := open(l.path(*l.active()), os.O_WRONLY|os.O_APPEND)
	if err != nil {
		return err
	}
	l.builder = b
	l.out = newWriter(f, &l.topic.area.directBuffers)
	return nil
}

// roll begins a new segment. The log must be open, or have no segment.
func (l *Log) roll(base int64) error {
	previous := l.builder
	if err := l.close(); err != nil {
		return err
	}

	b := l.builderAfter(previous, base)
	s := stagedSegment{Extent: b.Extent, previousEnd: noSegment}
	if previous != nil {
		s.previousEnd = l.end()
	}

	// A power failure may have lost an earlier segment with this name, but kept its checkpoint.
	if err := remove(l.path(s) + checkpointSuffix); err != nil {
		return err
	}
	f, err := l.dir.Access.create(l.path(s))
	if err != nil {
		return err
	}

	l.segments = append(l.segments, s)
	l.builder = b
	l.out = newWriter(f, &l.topic.area.directBuffers)
	return nil
}

// Close flushes the log, and frees its file descriptor and buffers. The log can still be used afterwards.
func (l *Log) Close() error { return l.do(l.close) }

func (l *Log) close() error {
	if l.out == nil {
		return nil
	}

	err := l.out.flush()
	if err == nil {
		err = l.checkpoint(l.active(), l.builder, l.out.file)
	}
	return errors.Join(err, l.release())
}

// release closes the log without flushing it.
func (l *Log) release() (err error) {
	if l.out != nil {
		l.out.dropBlock()
		err = l.out.file.Close()
	}
	l.builder = nil
	l.out = nil
	return err
}

// Reset makes the log empty.
func (l *Log) Reset() error { return l.change(l.reset) }

func (l *Log) reset() error { return errors.Join(l.release(), l.truncate(0)) }

// truncate durably removes all but the first n segments. A segment that reappeared after a power failure could seem to be valid.
func (l *Log) truncate(n int) error {
	if n == len(l.segments) {
		return nil
	}
	return errors.Join(l.unlink(n), durable.Sync(l.dir.Path))
}

func (l *Log) unlink(keep int) error {
	l.lastRead = cursor{}
	for len(l.segments) > keep {
		path := l.path(*l.active())
		if err := errors.Join(remove(path+checkpointSuffix), remove(path)); err != nil {
			return err
		}
		l.segments = l.segments[:len(l.segments)-1]
	}
	return nil
}
