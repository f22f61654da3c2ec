package walstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// appender is the newest segment. It implements types.SegmentWriter; raft-wal calls Append from
// one goroutine at a time.
//
// Direct I/O writes whole blocks, so each batch rewrites the last block: the same bytes as before, the new frames, then zeros.
// A torn write is harmless, because the acknowledged bytes are identical in the old and the new sectors. The page cache
// rewrites a page in the same way.
type appender struct {
	*segmentFile
	buffer   *writeBuffer
	maxAge   time.Duration
	incoming *[]*raft.Log // the real entries; Append's arguments are placeholders (see Log.StoreLogs)
	tornTo   int64        // a crash left a part of a batch up to here; 0: zeros follow the last batch
	ahead    zeroAhead
	failed   error // sticky: after a failed write or sync the file's contents are unknown
}

// recover continues after the last complete batch in raw, the contents of the file.
func (a *appender) recover(raw []byte) error {
	end, err := checkTorn(raw)
	a.offsets = entryOffsets(raw[:end])
	a.count = uint64(len(a.offsets))
	if err == nil && end > 0 {
		err = checkFileHeader(raw, a.info)
	}
	if err != nil {
		return err
	}
	if a.count > 0 {
		last := int(a.offsets[a.count-1])
		if next := last + frameLen(int(binary.LittleEndian.Uint32(raw[last+4:]))); raw[next] == frameIndex {
			a.indexStart = uint64(next + frameHeaderLen)
		}
	}
	fixedUpTo := end - end%a.file.Block()
	a.fixedUpTo = int64(fixedUpTo)
	a.tail = bytes.Clone(raw[fixedUpTo:end])
	if n := writtenLen(raw[end:]); n > 0 {
		a.tornTo = int64(end + n)
	}
	return nil
}

// Sealed implements types.SegmentWriter.
func (a *appender) Sealed() (bool, uint64, error) { return a.indexStart != 0, a.indexStart, nil }

// ForceSeal implements types.SegmentWriter. raft-wal calls it before a truncation. It writes no index, because released builds
// wrote none, so that filer.Open must read such segments anyway. A truncation therefore remains one atomic change of the list.
func (a *appender) ForceSeal() (uint64, error) { return a.indexStart, nil }

// Append implements types.SegmentWriter. Readers see the entries when they are on disk.
func (a *appender) Append(entries []types.LogEntry) error {
	switch {
	case a.failed != nil:
		return a.failed
	case len(entries) == 0:
		return nil
	case a.indexStart != 0:
		return types.ErrSealed
	}
	logs := *a.incoming
	size := 0
	if len(logs) != len(entries) {
		return fmt.Errorf("append %d entries while %d are stored", len(entries), len(logs))
	}
	lengths := make([]byteCount, len(logs))
	for i, e := range logs {
		if want := a.info.BaseIndex + a.count + uint64(i); e.Index != want {
			return fmt.Errorf("append entry %d where entry %d belongs", e.Index, want)
		}
		if err := codec.Encode(e, &lengths[i]); err != nil {
			return fmt.Errorf("encode entry %d: %w", e.Index, err)
		}
		if lengths[i] > segment.MaxEntrySize {
			return fmt.Errorf("entry %d has %d bytes: %w", e.Index, lengths[i], segment.ErrTooBig)
		}
		size += frameLen(int(lengths[i]))
	}
	a.failed = a.clearTorn()
	if a.failed == nil {
		a.failed = a.commit(logs, lengths, size)
	}
	return a.failed
}

// clearTorn zeroes a torn batch. Otherwise its stale bytes could show through the unwritten sectors of a later torn batch, and
// checkTorn would report corruption.
func (a *appender) clearTorn() error {
	if a.tornTo == 0 {
		return nil
	}
	w := a.begin(int(a.tornTo - a.fixedUpTo))
	defer a.buffer.done()
	for w.position() < a.tornTo {
		w.write(zeros[:min(int64(len(zeros)), a.tornTo-w.position())])
	}
	a.tornTo = 0
	return w.sync()
}

// commit writes one batch, whose entries' frames have size bytes. If the segment is full or old then, the
// batch ends with the index.
func (a *appender) commit(entries []*raft.Log, lengths []byteCount, size int) error {
	w := a.begin(len(a.tail) + fileHeaderLen + size + frameHeaderLen)
	defer a.buffer.done()
	if w.position() == 0 {
		w.write(fileHeader(a.info))
	}
	offsets := a.offsets
	for i, e := range entries {
		offsets = append(offsets, uint32(w.position()))
		w.header(frameEntry, uint32(lengths[i]))
		if err := codec.Encode(e, w); err != nil {
			return err
		}
		w.pad(int(lengths[i]))
	}
	var indexStart uint64
	if w.position()+int64(frameLen(4*len(offsets))) > int64(a.info.SizeLimit) || a.old() {
		indexStart = uint64(w.position() + frameHeaderLen)
		index := make([]byte, 0, 4*len(offsets))
		for _, at := range offsets {
			index = binary.LittleEndian.AppendUint32(index, at)
		}
		w.frame(frameIndex, index)
		offsets = nil
	}
	w.commit()
	if indexStart == 0 {
		a.ahead.write(w, size, int64(a.info.SizeLimit))
	}
	if err := w.sync(); err != nil {
		return err
	}
	if indexStart != 0 {
		a.file.Finish()
	}
	whole := w.n - w.n%a.file.Block()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.count += uint64(len(entries))
	a.offsets = offsets
	a.indexStart = indexStart
	a.complete = indexStart != 0
	a.fixedUpTo = w.at + int64(whole)
	a.tail = append(a.tail[:0], w.buf[whole:w.n]...)
	if a.complete {
		a.tail = nil
	}
	return nil
}

// old reports whether the segment has reached Config.SegmentAge, or the clock was set back by as much.
func (a *appender) old() bool {
	return a.maxAge > 0 && time.Since(a.info.CreateTime).Abs() >= a.maxAge
}

// begin starts to write about size bytes, from the beginning of the last block on. The caller
// calls buffer.done.
func (a *appender) begin(size int) *blockWriter {
	w := &blockWriter{file: a.file, buf: a.buffer.take(size, a.file.Block()), at: a.fixedUpTo}
	w.n = copy(w.buf, a.tail)
	w.began = w.n
	return w
}

var codec = new(wal.BinaryCodec)

// byteCount is an io.Writer that only counts.
type byteCount int

// Write implements io.Writer.
func (c *byteCount) Write(p []byte) (int, error) {
	*c += byteCount(len(p))
	return len(p), nil
}

var zeros [4 << 10]byte

// blockWriter writes a stream of bytes as whole blocks. After an error it writes nothing.
type blockWriter struct {
	file    File
	buf     []byte // whole blocks, aligned
	at      int64  // position of buf in the file
	n       int    // bytes in buf
	crc     uint32 // of all that was given to write
	began   int    // where in buf the new bytes begin
	zeroed  uint32 // sectors of zeros among the new bytes before buf
	err     error
	scratch [frameHeaderLen]byte
}

func (w *blockWriter) position() int64 { return w.at + int64(w.n) }

func (w *blockWriter) write(p []byte) {
	w.crc = crc32.Update(w.crc, castagnoli, p)
	for len(p) > 0 {
		if w.n == len(w.buf) {
			w.flush(w.buf)
			w.zeroed += zeroSectors(w.buf, w.began)
			w.at = w.position()
			w.n = 0
			w.began = 0
		}
		n := copy(w.buf[w.n:], p)
		w.n += n
		p = p[n:]
	}
}

func (w *blockWriter) header(kind byte, value uint32) {
	binary.LittleEndian.PutUint64(w.scratch[:], uint64(kind)|uint64(value)<<32)
	w.write(w.scratch[:])
}

// commit ends a batch. The count of zero sectors is in three bytes that raft-wal does not read.
func (w *blockWriter) commit() {
	zeroed := w.zeroed + zeroSectors(w.buf[:w.n], w.began)
	binary.LittleEndian.PutUint64(w.scratch[:], frameCommit|uint64(zeroed<<8)|uint64(w.crc)<<32)
	w.write(w.scratch[:])
}

func (w *blockWriter) frame(kind byte, data []byte) {
	w.header(kind, uint32(len(data)))
	w.write(data)
	w.pad(len(data))
}

// pad ends a frame with n bytes of data.
func (w *blockWriter) pad(n int) { w.write(zeros[:frameLen(n)-frameHeaderLen-n]) }

// Write implements io.Writer. sync reports an error.
func (w *blockWriter) Write(p []byte) (int, error) {
	w.write(p)
	return len(p), nil
}

func (w *blockWriter) flush(blocks []byte) {
	if w.err == nil {
		_, w.err = w.file.WriteAt(blocks, w.at)
	}
}

// sync fills the last block with zeros, writes the rest and waits for the disk.
func (w *blockWriter) sync() error {
	padded := roundUp(w.n, w.file.Block())
	clear(w.buf[w.n:padded])
	w.flush(w.buf[:padded])
	if w.err != nil {
		return w.err
	}
	return w.file.Sync()
}

func roundUp(n, unit int) int { return (n + unit - 1) / unit * unit }
