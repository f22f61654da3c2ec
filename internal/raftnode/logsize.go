package raftnode

import (
	"slices"
	"sync"
)

// Sizes are stored in blocks of at most so many bytes or entries. Entries in a block count as
// equally large.
const (
	sizeBlockBytes   = 64 << 10
	sizeBlockEntries = 1024
	entryOverhead    = 64 // of an entry in the store, besides its data
)

// sizeBlock is the total size of consecutive entries.
type sizeBlock struct {
	first, n uint64
	before   int64 // size of everything before it, counted from an arbitrary point
	bytes    int64
}

// logSizes holds the sizes of a log's entries. Any goroutine may call its methods.
type logSizes struct {
	mu     sync.Mutex
	blocks []sizeBlock
}

func (s *logSizes) add(index uint64, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := int64(bytes) + entryOverhead
	if k := len(s.blocks); k > 0 {
		b := &s.blocks[k-1]
		if b.first+b.n == index && b.bytes+size <= sizeBlockBytes && b.n < sizeBlockEntries {
			b.n++
			b.bytes += size
			return
		}
	}
	s.blocks = append(s.blocks, sizeBlock{first: index, n: 1, before: s.endCounter(), bytes: size})
}

// endCounter returns the total size up to the last entry. Called with s.mu held.
func (s *logSizes) endCounter() int64 {
	if k := len(s.blocks); k > 0 {
		return s.blocks[k-1].before + s.blocks[k-1].bytes
	}
	return 0
}

// findBlock returns the index of the block with an entry, or of the first block after it.
func (s *logSizes) findBlock(index uint64) int {
	k, _ := slices.BinarySearchFunc(s.blocks, index, func(b sizeBlock, i uint64) int {
		if b.first+b.n <= i {
			return -1
		}
		return 1
	})
	return k
}

// bytesBefore returns the total size before an entry. Called with s.mu held.
func (s *logSizes) bytesBefore(index uint64) int64 {
	k := s.findBlock(index)
	if k == len(s.blocks) {
		return s.endCounter()
	}
	b := s.blocks[k]
	if index <= b.first {
		return b.before
	}
	return b.before + b.bytes*int64(index-b.first)/int64(b.n)
}

// bytesAfter returns the size of the entries after index.
func (s *logSizes) bytesAfter(index uint64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.endCounter() - s.bytesBefore(index+1)
}

// bytesBetween returns the size of the entries after one index and up to another.
func (s *logSizes) bytesBetween(after, to uint64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(0, s.bytesBefore(to+1)-s.bytesBefore(after+1))
}

func (s *logSizes) totalBytes() int64 { return s.bytesAfter(0) }

// indexKeeping returns the highest index after which at least so many bytes remain, 0 if the
// log is smaller.
func (s *logSizes) indexKeeping(bytes int64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	target := s.endCounter() - bytes
	k, _ := slices.BinarySearchFunc(s.blocks, target, func(b sizeBlock, at int64) int {
		if b.before+b.bytes <= at {
			return -1
		}
		return 1
	})
	if k == len(s.blocks) {
		if k == 0 {
			return 0
		}
		return s.blocks[k-1].first + s.blocks[k-1].n - 1
	}
	b := s.blocks[k]
	return b.first + uint64(max(0, target-b.before)*int64(b.n)/b.bytes) - 1
}

// deleteUpTo removes the entries up to index.
func (s *logSizes) deleteUpTo(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.findBlock(index + 1)
	if k < len(s.blocks) {
		if b := &s.blocks[k]; b.first <= index {
			gone := index + 1 - b.first
			part := b.bytes * int64(gone) / int64(b.n)
			b.first, b.n = b.first+gone, b.n-gone
			b.before, b.bytes = b.before+part, b.bytes-part
		}
	}
	s.blocks = slices.Delete(s.blocks, 0, k)
}

// deleteFrom removes the entries from index on.
func (s *logSizes) deleteFrom(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.findBlock(index)
	if k < len(s.blocks) {
		if b := &s.blocks[k]; b.first < index {
			left := index - b.first
			b.bytes = b.bytes * int64(left) / int64(b.n)
			b.n = left
			k++
		}
	}
	s.blocks = s.blocks[:k]
}

// span returns the first and the last index, both 0 if the log is empty.
func (s *logSizes) span() (first, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.blocks) == 0 {
		return 0, 0
	}
	b := s.blocks[len(s.blocks)-1]
	return s.blocks[0].first, b.first + b.n - 1
}
