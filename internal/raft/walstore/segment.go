package walstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

const (
	// firstRead is how much is read before an entry's length is known.
	firstRead = 128
	// maxCachedRead is the longest read that goes through the blockCache.
	maxCachedRead = 512
	// prefetchStep is how far a reader of a growing segment gets between two prefetches.
	prefetchStep = 128 << 10
)

// readBuffers hold an entry until raft-wal has decoded it.
var readBuffers sync.Pool

// readBuffer returns to readBuffers when its entry is closed.
type readBuffer struct {
	frame []byte
	entry types.PooledBuffer
}

func takeReadBuffer() *readBuffer {
	if b, ok := readBuffers.Get().(*readBuffer); ok {
		return b
	}
	b := new(readBuffer)
	b.entry.CloseFn = func() { readBuffers.Put(b) }
	return b
}

// segmentFile reads one segment. It implements types.SegmentReader.
//
// Reads go through the page cache, so that lagging followers and replays to the broker share them. Writes bypass it. The two
// never touch the same block: while the segment grows, read-ahead is off, and the last block, which is rewritten, is read from
// memory.
type segmentFile struct {
	info   types.SegmentInfo
	file   File
	blocks *blockCache // of the whole log

	mu         sync.RWMutex // guards what follows; only the appender changes it
	count      uint64       // of the entries on disk
	offsets    []uint32     // of their frames; nil if the file has the index
	indexStart uint64       // of the index in the file; 0: it has none
	complete   bool         // nothing is written any more
	fixedUpTo  int64        // until it is complete: the blocks below this position do not change
	tail       []byte       // the bytes after it, less than a block
}

// Close implements io.Closer.
func (s *segmentFile) Close() error { return s.file.Close() }

// LastIndex returns the last entry that is on disk, 0 if there is none.
func (s *segmentFile) LastIndex() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.count == 0 {
		return 0
	}
	return s.info.BaseIndex + s.count - 1
}

// GetLog implements types.SegmentReader.
func (s *segmentFile) GetLog(index uint64) (*types.PooledBuffer, error) {
	at, err := s.find(index)
	if err != nil {
		return nil, err
	}
	buf := takeReadBuffer()
	if buf.frame, err = s.readFrame(buf.frame, at); err != nil {
		return nil, fmt.Errorf("entry %d at byte %d of segment %s: %w", index, at, segment.FileName(s.info), err)
	}
	buf.entry.Bs = buf.frame[frameHeaderLen:]
	return &buf.entry, nil
}

// find returns where the frame of an entry begins.
func (s *segmentFile) find(index uint64) (int64, error) {
	s.mu.RLock()
	count := s.count
	offsets := s.offsets
	indexStart := s.indexStart
	s.mu.RUnlock()
	nth := index - s.info.BaseIndex
	switch {
	case index < max(s.info.BaseIndex, s.info.MinIndex) || nth >= count:
		return 0, types.ErrNotFound
	case indexStart == 0:
		return int64(offsets[nth]), nil
	}
	var b [4]byte
	if _, err := s.readFile(b[:], int64(indexStart+4*nth)); err != nil {
		return 0, fmt.Errorf("read the index of segment %s: %w", segment.FileName(s.info), err)
	}
	return int64(binary.LittleEndian.Uint32(b[:])), nil
}

// readFrame reads the header and the data of an entry's frame into buf.
func (s *segmentFile) readFrame(buf []byte, at int64) ([]byte, error) {
	buf = slices.Grow(buf[:0], firstRead)[:firstRead]
	have, err := s.readAt(buf, at)
	if err != nil && (have < frameHeaderLen || !errors.Is(err, io.EOF)) {
		return nil, err
	}
	length := binary.LittleEndian.Uint32(buf[4:])
	if buf[0] != frameEntry || length > segment.MaxEntrySize {
		return nil, fmt.Errorf("a frame of type %d and %d bytes: %w", buf[0], length, ErrDamaged)
	}
	size := frameHeaderLen + int(length)
	if size > have {
		buf = slices.Grow(buf[:have], size-have)
		if _, err := s.readAt(buf[have:size], at+int64(have)); err != nil {
			return nil, err
		}
	}
	s.prefetch(at, at+int64(size))
	return buf[:size], nil
}

// readAt is io.ReaderAt for what was committed.
func (s *segmentFile) readAt(p []byte, at int64) (int, error) {
	s.mu.RLock()
	if s.complete {
		s.mu.RUnlock()
		return s.readFile(p, at)
	}
	fromFile := int(min(max(s.fixedUpTo-at, 0), int64(len(p))))
	n := fromFile + copy(p[fromFile:], s.tail[min(max(at-s.fixedUpTo, 0), int64(len(s.tail))):])
	s.mu.RUnlock()
	if got, err := s.readFile(p[:fromFile], at); err != nil {
		return got, err
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// readFile reads bytes of the file that no longer change.
func (s *segmentFile) readFile(p []byte, at int64) (int, error) {
	if len(p) <= maxCachedRead {
		return s.blocks.readAt(s, p, at)
	}
	return s.file.ReadAt(p, at)
}

// prefetch reads ahead in a growing segment, after the bytes between from and to were read.
func (s *segmentFile) prefetch(from, to int64) {
	if from/prefetchStep == to/prefetchStep {
		return
	}
	s.mu.RLock()
	end := min(to+2*max(prefetchStep, to-from), s.fixedUpTo)
	complete := s.complete
	s.mu.RUnlock()
	if !complete && end > to {
		s.file.Prefetch(to, end-to)
	}
}
