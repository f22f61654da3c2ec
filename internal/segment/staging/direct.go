package staging

import (
	"errors"
	"syscall"
	"unsafe"
)

// A large file is written past the page cache. That saves the kernel a copy of each page, and the broker keeps the pages that
// its consumers read.
const (
	// directAfter is how much of a file goes through the page cache first. Most partitions are smaller, and need no block.
	directAfter = 1 << 20
	blockBytes  = 1 << 20
	// maxBlocks bounds their memory, however many files are open.
	maxBlocks = 32
	// alignment suits the memory, the position and the length of a direct write on nearly every disk.
	alignment = 4 << 10
)

// beginDirect writes as much of data as aligns the file's end, and returns the rest. The buffer is empty.
func (w *writer) beginDirect(data []byte) (rest []byte, err error) {
	info, err := w.file.Stat()
	if err != nil {
		return nil, err
	}

	odd := int(-info.Size() & (alignment - 1))
	if odd > len(data) {
		return data, nil
	}
	if _, err := w.file.Write(data[:odd]); err != nil {
		return nil, err
	}

	if w.blocks.Add(1) > maxBlocks {
		w.blocks.Add(-1)
		w.written = 0 // it asks again later
		return data[odd:], nil
	}

	w.cachedOnly = setDirect(w.file, true) != nil
	if w.cachedOnly {
		w.blocks.Add(-1)
	} else {
		memory := make([]byte, blockBytes+alignment)
		skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(memory))) % alignment)
		w.block = memory[skip : skip : skip+blockBytes]
	}
	return data[odd:], nil
}

// writeBlocks returns what it could not take, because the file system refuses direct writes.
func (w *writer) writeBlocks(data []byte) (rest []byte, err error) {
	for w.block != nil && len(data) > 0 {
		taken := min(len(data), blockBytes-len(w.block))
		w.block = append(w.block, data[:taken]...)
		data = data[taken:]
		if len(w.block) < blockBytes {
			break
		}

		n, err := w.file.Write(w.block)
		if errors.Is(err, syscall.EINVAL) {
			w.block = w.block[n:]
			w.cachedOnly = true
			return data, w.endDirect()
		}
		w.block = w.block[:0]
		if err != nil {
			return nil, err
		}
	}
	return data, nil
}

// endDirect writes an incomplete block through the page cache.
func (w *writer) endDirect() error {
	if w.block == nil {
		return nil
	}

	rest := w.block
	w.dropBlock()
	if err := setDirect(w.file, false); err != nil {
		return err
	}
	return w.writeCached(rest)
}

func (w *writer) dropBlock() {
	if w.block != nil {
		w.block = nil
		w.blocks.Add(-1)
	}
}
