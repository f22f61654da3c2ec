package kafkawire

import (
	"errors"
	"fmt"
	"io"
	"math/bits"

	"github.com/klauspost/compress/zstd"
)

// maxZstdWindow is the largest accepted zstd window in bytes: what every reader accepts by
// default (ZSTD_WINDOWLOG_LIMIT_DEFAULT), and what level 22 of the reference encoder uses.
const maxZstdWindow = 128 << 20

// The fields of a zstd frame that are checked here (RFC 8878, section 3.1.1).
const (
	zstdWindowAt  = 5 // after the magic number and the frame header descriptor
	zstdMaxBlock  = 128 << 10
	zstdMinWindow = 1 << 10
)

var (
	errZstdFrame  = errors.New("zstd frame is malformed")
	errZstdWindow = fmt.Errorf("zstd window is above %d MiB, the most that consumers take", maxZstdWindow>>20)
)

// zstdFrame has the contents of a frame's headers and of its blocks' headers.
type zstdFrame struct {
	size     int   // length of the frame in bytes; more frames may follow
	windowAt int   // position of the window's size; 0 if the frame has only a content size
	window   int64 // the memory that a decoder needs
}

// parseZstdFrame reads the headers of the first frame in b, which has complete frames.
//
// High compression levels declare a 128 MiB window even for little content. A decoder never needs more than the content's size,
// and the block headers bound that size (a compressed block has at most 128 KiB). So the result has the smaller of the two as its
// window, and a short input cannot force a large allocation.
func parseZstdFrame(b []byte) (zstdFrame, error) {
	var h zstd.Header
	switch err := h.Decode(b); {
	case errors.Is(err, zstd.ErrMagicMismatch):
		return zstdFrame{}, errZstdFrame
	case err != nil:
		return zstdFrame{}, err
	}
	if h.Skippable {
		if uint64(h.SkippableSize) > uint64(len(b)-h.HeaderSize) {
			return zstdFrame{}, io.ErrUnexpectedEOF
		}
		return zstdFrame{size: h.HeaderSize + int(h.SkippableSize)}, nil
	}
	f := zstdFrame{size: h.HeaderSize}
	claimed := h.FrameContentSize
	if !h.SingleSegment {
		f.windowAt = zstdWindowAt
		claimed = h.WindowSize
	}
	if claimed > maxZstdWindow {
		return zstdFrame{}, errZstdWindow
	}
	most, err := f.blocks(b)
	if err != nil {
		return zstdFrame{}, err
	}
	if h.HasCheckSum {
		f.size += 4
	}
	if f.size > len(b) {
		return zstdFrame{}, io.ErrUnexpectedEOF
	}
	if h.SingleSegment && claimed > uint64(most) {
		return zstdFrame{}, errZstdFrame // there is no window that could be reduced
	}
	f.window = max(min(int64(claimed), most), zstdMinWindow)
	return f, nil
}

// blocks skips a frame's blocks and returns an upper bound of their decompressed size.
func (f *zstdFrame) blocks(b []byte) (most int64, err error) {
	for last := false; !last; {
		if len(b) < f.size+3 {
			return 0, io.ErrUnexpectedEOF
		}
		h := uint32(b[f.size]) | uint32(b[f.size+1])<<8 | uint32(b[f.size+2])<<16
		f.size += 3
		last = h&1 != 0
		size := int(h >> 3)
		if size > zstdMaxBlock {
			return 0, errZstdFrame
		}
		switch h >> 1 & 3 {
		case 0: // stored
			most += int64(size)
			f.size += size
		case 1: // one byte, repeated
			most += int64(size)
			f.size++
		case 2:
			most += zstdMaxBlock
			f.size += size
		default:
			return 0, errZstdFrame
		}
	}
	return most, nil
}

// zstdSource reads a frame's bytes, with the claimed window replaced by the necessary one.
type zstdSource struct {
	frame    []byte
	pos      int
	windowAt int // 0 if nothing is replaced
	window   byte
}

func newZstdSource(b []byte, f zstdFrame) zstdSource {
	exponent := bits.Len64(uint64(f.window - 1)) // of the next power of two
	return zstdSource{frame: b[:f.size], windowAt: f.windowAt, window: byte(exponent-10) << 3}
}

// Read implements io.Reader.
func (s *zstdSource) Read(p []byte) (int, error) {
	if s.pos == len(s.frame) {
		return 0, io.EOF
	}
	n := copy(p, s.frame[s.pos:])
	if at := s.windowAt - s.pos; s.windowAt > 0 && at >= 0 && at < n {
		p[at] = s.window
	}
	s.pos += n
	return n, nil
}
