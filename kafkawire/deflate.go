package kafkawire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// DefaultLevel is a codec's own default level.
const DefaultLevel = -1 << 31

// errBufferFull is returned when a batch exceeds its limit.
var errBufferFull = errors.New("the batch exceeds the limit")

// batchBuffer is a size-limited buffer for a new batch.
type batchBuffer struct {
	b    []byte
	most int
}

// Write implements io.Writer.
func (w *batchBuffer) Write(p []byte) (int, error) {
	if len(p) > w.most-len(w.b) {
		return 0, errBufferFull
	}
	w.b = append(w.b, p...)
	return len(p), nil
}

// Close implements io.Closer, for records that are not compressed.
func (w *batchBuffer) Close() error { return nil }

// deflater is the common interface of the codecs' writers.
type deflater interface {
	io.WriteCloser
	Reset(io.Writer)
}

// deflaterKey identifies a pool: a writer cannot change its level.
type deflaterKey struct {
	codec int8
	level int
}

var deflaters sync.Map // of *sync.Pool by deflaterKey

// openDeflater returns a writer that compresses into out, in the form of Kafka's Java
// writers, which every client reads. The caller closes the writer and then calls release,
// also after an error.
func openDeflater(codec int8, level int, out *batchBuffer) (w io.WriteCloser, release func(), err error) {
	if codec == codecNone {
		return out, func() {}, nil
	}
	key := deflaterKey{codec, writerLevel(codec, level)}
	stored, ok := deflaters.Load(key)
	if !ok {
		stored, _ = deflaters.LoadOrStore(key, new(sync.Pool))
	}
	pool := stored.(*sync.Pool)
	d, _ := pool.Get().(deflater)
	if d == nil {
		if d, err = newDeflater(key); err != nil {
			return nil, nil, err
		}
	}
	d.Reset(out)
	return d, func() { d.Reset(io.Discard); pool.Put(d) }, nil
}

// writerLevel translates Kafka's level (compression.gzip.level and so on) to the library's.
func writerLevel(codec int8, level int) int {
	switch {
	case codec == codecGzip && level == DefaultLevel:
		return gzip.DefaultCompression
	case codec == codecZstd && (level == DefaultLevel || level == 0):
		return int(zstd.SpeedDefault)
	case codec == codecZstd:
		// The library's highest level is up to 40 times slower, which would keep producers waiting.
		return int(min(zstd.EncoderLevelFromZstd(level), zstd.SpeedBestCompression))
	// In Kafka 9 selects the fast compressor, and all other levels the thorough one.
	case codec == codecLZ4 && (level == DefaultLevel || level == 9):
		return 0
	case codec == codecLZ4:
		return min(max(level, 1), 9)
	case codec == codecSnappy:
		return 0
	}
	return level
}

// deflateMemory returns the most memory in bytes of a writer of openDeflater, without its
// output.
func deflateMemory(codec int8, level int) int64 {
	switch {
	case codec == codecNone:
		return 0
	case codec != codecZstd:
		return 2 << 20
	case writerLevel(codec, level) == int(zstd.SpeedBestCompression):
		return 48 << 20
	}
	return 16 << 20
}

func newDeflater(key deflaterKey) (deflater, error) {
	switch key.codec {
	case codecGzip:
		return gzip.NewWriterLevel(io.Discard, key.level)
	case codecSnappy:
		return new(xerialWriter), nil
	case codecLZ4:
		level := lz4.Fast
		if key.level > 0 {
			level = lz4.CompressionLevel(1 << (8 + key.level)) // lz4.Level1 is 1<<9
		}
		w := lz4.NewWriter(io.Discard)
		err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false), lz4.CompressionLevelOption(level))
		return w, err
	case codecZstd:
		// Readers need a window as large as the writer's.
		return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true),
			zstd.WithEncoderLevel(zstd.EncoderLevel(key.level)), zstd.WithWindowSize(maxKeptWindow))
	}
	return nil, fmt.Errorf("%w: codec %d", ErrMalformed, key.codec)
}

// xerialBlock is the block size of Java's snappy streams.
const xerialBlock = 32 << 10

// xerialWriter writes snappy blocks in the format of Java's writer, which every client
// reads.
type xerialWriter struct {
	out     io.Writer
	started bool // the stream has its header
	block   []byte
	mem     []byte
}

// Reset starts a new stream.
func (w *xerialWriter) Reset(out io.Writer) {
	w.out = out
	w.started = false
	w.block = w.block[:0]
}

// Write implements io.Writer.
func (w *xerialWriter) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		step := min(len(p), xerialBlock-len(w.block))
		w.block = append(w.block, p[:step]...)
		p = p[step:]
		if len(w.block) == xerialBlock {
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
	}
	return n, nil
}

// Close writes the last block. The writer may be used again after Reset.
func (w *xerialWriter) Close() error {
	if len(w.block) == 0 && w.started {
		return nil
	}
	return w.flush()
}

func (w *xerialWriter) flush() error {
	head := make([]byte, 0, xerialHeaderLen+4)
	if !w.started {
		w.started = true
		head = append(append(head, xerialMagic...), 0, 0, 0, 1, 0, 0, 0, 1)
	}
	if cap(w.mem) == 0 {
		w.mem = make([]byte, s2.MaxEncodedLen(xerialBlock))
	}
	block := s2.EncodeSnappy(w.mem, w.block)
	w.block = w.block[:0]
	if _, err := w.out.Write(binary.BigEndian.AppendUint32(head, uint32(len(block)))); err != nil {
		return err
	}
	_, err := w.out.Write(block)
	return err
}
