package walstore

import (
	"errors"
	"io"
	"sync"
)

const (
	// cachedBlockLen divides the block of every file, so a cached block never overlaps a block that is still being written.
	cachedBlockLen = minBlock
	// cachedBlocks has room for several readers at once: Raft, the applier and followers. Each needs a block of entries and
	// one of the segment's index.
	cachedBlocks = 16
)

// blockCache holds the blocks of a log that were read last. Without it, each small entry costs two system calls, which is most of
// the time of a start. It must only be used for blocks that no longer change. Any goroutine may use it.
type blockCache struct {
	mu     sync.Mutex
	blocks [cachedBlocks]*cachedBlock // a ring
	oldest int
}

// cachedBlock is never modified. Its data is short at the end of a file.
type cachedBlock struct {
	segment uint64 // its id
	at      int64
	data    []byte
}

// readAt is io.ReaderAt for a segment.
func (c *blockCache) readAt(s *segmentFile, p []byte, at int64) (n int, err error) {
	for n < len(p) {
		pos := at + int64(n)
		skip := int(pos % cachedBlockLen)
		data, err := c.block(s, pos-int64(skip))
		if err != nil {
			return n, err
		}
		if skip >= len(data) {
			return n, io.EOF
		}
		n += copy(p[n:], data[skip:])
	}
	return n, nil
}

// block reads without the lock, so that a reader that waits for the disk delays no other.
func (c *blockCache) block(s *segmentFile, at int64) ([]byte, error) {
	if b := c.find(s, at); b != nil {
		return b.data, nil
	}

	data := make([]byte, cachedBlockLen)
	n, err := s.file.ReadAt(data, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocks[c.oldest] = &cachedBlock{segment: s.info.ID, at: at, data: data[:n]}
	c.oldest = (c.oldest + 1) % cachedBlocks
	return data[:n], nil
}

func (c *blockCache) find(s *segmentFile, at int64) *cachedBlock {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.blocks {
		if b != nil && b.at == at && b.segment == s.info.ID {
			return b
		}
	}
	return nil
}
