package staging

import "os"

const (
	// bufferBytes is how much of small batches is collected for one write. A larger batch is not copied.
	bufferBytes = 64 << 10
	// writeBackBytes is how much of a file is given to the disk at a time. Left to itself the kernel would collect gigabytes,
	// and the fsyncs of Raft logs on that disk would wait for them.
	writeBackBytes = 2 << 20
)

// writer appends batches to a file.
type writer struct {
	file   *os.File
	buffer []byte
	dirty  int // bytes that the disk was not given yet
}

func newWriter(f *os.File) *writer { return &writer{file: f} }

func (w *writer) write(header, body []byte) error {
	w.buffer = append(w.buffer, header...)
	if len(w.buffer)+len(body) <= bufferBytes {
		w.buffer = append(w.buffer, body...)
		return nil
	}

	if err := w.flush(); err != nil {
		return err
	}
	return w.writeThrough(body)
}

func (w *writer) flush() error {
	if len(w.buffer) == 0 {
		return nil
	}

	err := w.writeThrough(w.buffer)
	w.buffer = w.buffer[:0]
	return err
}

func (w *writer) writeThrough(data []byte) error {
	n, err := w.file.Write(data)
	w.dirty += n
	if err != nil || w.dirty < writeBackBytes {
		return err
	}

	w.dirty = 0
	return writeBack(w.file)
}
