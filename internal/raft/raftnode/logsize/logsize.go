// Package logsize tracks how many bytes lie between two indexes of a Raft log. Lockstep limits and trims its logs by size, while
// hashicorp/raft counts only entries. To save memory, sizes are summed over blocks of entries, so results within a block are
// estimates.
package logsize

import (
	"slices"
	"sync"
)

// Sizes are stored in blocks of at most so many bytes or entries. Entries in a block count as
// equally large.
const (
	BlockBytes    = 64 << 10
	blockEntries  = 1024
	EntryOverhead = 64 // of an entry in the store, besides its data
)

// block is the total size of consecutive entries.
type block struct {
	first, n uint64
	before   int64 // size of everything before it, counted from an arbitrary point
	bytes    int64
}

// Sizes holds the sizes of a log's entries. Any goroutine may call its methods.
type Sizes struct {
	mu     sync.Mutex
	blocks []block
}

// Add notes the next entry, with the size of its data.
func (s *Sizes) Add(index uint64, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := int64(bytes) + EntryOverhead
	if k := len(s.blocks); k > 0 {
		b := &s.blocks[k-1]
		if b.first+b.n == index && b.bytes+size <= BlockBytes && b.n < blockEntries {
			b.n++
			b.bytes += size
			return
		}
	}
	s.blocks = append(s.blocks, block{first: index, n: 1, before: s.endCounter(), bytes: size})
}

// endCounter returns the total size up to the last entry. Called with s.mu held.
func (s *Sizes) endCounter() int64 {
	if k := len(s.blocks); k > 0 {
		return s.blocks[k-1].before + s.blocks[k-1].bytes
	}
	return 0
}

// findBlock returns the index of the block with an entry, or of the first block after it.
func (s *Sizes) findBlock(index uint64) int {
	k, _ := slices.BinarySearchFunc(s.blocks, index, func(b block, i uint64) int {
		if b.first+b.n <= i {
			return -1
		}
		return 1
	})
	return k
}

// bytesBefore returns the total size before an entry. Called with s.mu held.
func (s *Sizes) bytesBefore(index uint64) int64 {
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

// BytesAfter returns the size of the entries after index.
func (s *Sizes) BytesAfter(index uint64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.endCounter() - s.bytesBefore(index+1)
}

// BytesBetween returns the size of the entries after one index and up to another.
func (s *Sizes) BytesBetween(after, to uint64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(0, s.bytesBefore(to+1)-s.bytesBefore(after+1))
}

// TotalBytes returns the size of all entries.
func (s *Sizes) TotalBytes() int64 { return s.BytesAfter(0) }

// IndexKeeping returns the highest index that can be trimmed while at least bytes remain, 0 if the log is smaller.
func (s *Sizes) IndexKeeping(bytes int64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	target := s.endCounter() - bytes
	k, _ := slices.BinarySearchFunc(s.blocks, target, func(b block, at int64) int {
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

// DeleteUpTo removes the entries up to index.
func (s *Sizes) DeleteUpTo(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.findBlock(index + 1)
	if k < len(s.blocks) {
		if b := &s.blocks[k]; b.first <= index {
			gone := index + 1 - b.first
			part := b.bytes * int64(gone) / int64(b.n)
			b.first += gone
			b.n -= gone
			b.before += part
			b.bytes -= part
		}
	}
	s.blocks = slices.Delete(s.blocks, 0, k)
}

// DeleteFrom removes the entries from index on.
func (s *Sizes) DeleteFrom(index uint64) {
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

// Span returns the first and the last index, both 0 if the log is empty.
func (s *Sizes) Span() (first, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.blocks) == 0 {
		return 0, 0
	}
	b := s.blocks[len(s.blocks)-1]
	return s.blocks[0].first, b.first + b.n - 1
}
