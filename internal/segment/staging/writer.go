package staging

import (
	"os"
	"sync/atomic"
)

const (
	// bufferBytes is the size of the buffer that combines small batches into one write. A larger batch is not copied.
	bufferBytes = 64 << 10
	// writeBackBytes is the amount of dirty data at which write-back is started. The kernel would otherwise accumulate gigabytes,
	// and the fsyncs of Raft logs on the same disk would wait for them.
	writeBackBytes = 2 << 20
)

// writer appends batches to a file.
type writer struct {
	file        *os.File
	buffer      []byte
	cachedBytes int64 // bytes written through the page cache
	dirtyBytes  int   // bytes for which write-back has not been started

	directBuffers *atomic.Int32 // counts the block buffers of all writers
	block         []byte        // see direct.go; nil while writes go through the page cache
	cachedOnly    bool          // the file system refuses direct writes
}

func newWriter(f *os.File, blocks *atomic.Int32) *writer {
	return &writer{file: f, directBuffers: blocks}
}

func (w *writer) write(header, body []byte) error {
	if err := w.add(header); err != nil {
		return err
	}
	return w.add(body)
}

func (w *writer) add(data []byte) (err error) {
	if w.block == nil && !w.cachedOnly && w.cachedBytes >= directAfterBytes {
		if err := w.flush(); err != nil {
			return err
		}
		if data, err = w.beginDirect(data); err != nil {
			return err
		}
	}
	if data, err = w.writeBlocks(data); err != nil {
		return err
	}

	if len(w.buffer)+len(data) <= bufferBytes {
		w.buffer = append(w.buffer, data...)
		return nil
	}
	if err := w.flush(); err != nil {
		return err
	}
	return w.writeCached(data)
}

func (w *writer) flush() error {
	if len(w.buffer) == 0 {
		return w.endDirect()
	}

	err := w.writeCached(w.buffer)
	w.buffer = w.buffer[:0]
	return err
}

func (w *writer) writeCached(data []byte) error {
	n, err := w.file.Write(data)
	w.cachedBytes += int64(n)
	w.dirtyBytes += n
	if err != nil || w.dirtyBytes < writeBackBytes {
		return err
	}

	w.dirtyBytes = 0
	return writeBack(w.file)
}
