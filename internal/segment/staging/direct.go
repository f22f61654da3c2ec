package staging

import (
	"errors"
	"syscall"
	"unsafe"
)

// Large files are written with direct I/O, which bypasses the page cache. That saves the kernel a copy of each page, and does not
// evict the pages that the broker's consumers read.
const (
	// directAfterBytes is how much of a file goes through the page cache first. Most partitions are smaller, and need no block buffer.
	directAfterBytes = 1 << 20
	blockBytes       = 1 << 20
	// maxBlocks limits the number of block buffers, however many files are open.
	maxBlocks = 32
	// alignment satisfies direct I/O's requirements for the address, file position and length on nearly every disk.
	alignment = 4 << 10
)

// beginDirect writes enough of data to align the file's end, enables direct I/O if it can, and returns the rest. Flush w first.
func (w *writer) beginDirect(data []byte) (rest []byte, err error) {
	info, err := w.file.Stat()
	if err != nil {
		return nil, err
	}

	unaligned := int(-info.Size() & (alignment - 1))
	if unaligned > len(data) {
		return data, nil
	}
	if _, err := w.file.Write(data[:unaligned]); err != nil {
		return nil, err
	}

	if w.directBuffers.Add(1) > maxBlocks {
		w.directBuffers.Add(-1)
		w.cachedBytes = 0 // try again after another directAfterBytes bytes
		return data[unaligned:], nil
	}

	w.cachedOnly = setDirect(w.file, true) != nil
	if w.cachedOnly {
		w.directBuffers.Add(-1)
	} else {
		memory := make([]byte, blockBytes+alignment)
		skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(memory))) % alignment)
		w.block = memory[skip : skip : skip+blockBytes]
	}
	return data[unaligned:], nil
}

// writeBlocks writes data with direct I/O. It returns the part that must go through the page cache because direct I/O is off.
func (w *writer) writeBlocks(data []byte) (rest []byte, err error) {
	for w.block != nil && len(data) > 0 {
		count := min(len(data), blockBytes-len(w.block))
		w.block = append(w.block, data[:count]...)
		data = data[count:]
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

// endDirect turns direct I/O off, and writes the incomplete last block through the page cache.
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
		w.directBuffers.Add(-1)
	}
}
