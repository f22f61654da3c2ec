package kafkawire

import (
	"bytes"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// The compression codecs of a record batch, as its attributes number them.
const (
	codecNone = iota
	codecGzip
	codecSnappy
	codecLZ4
	codecZstd
)

// maxKeptWindow is the largest decompression buffer in bytes that needs no reservation, and
// that is kept for the next batch.
const maxKeptWindow = 8 << 20

// errTrailingBytes ends a stream, instead of io.EOF, if bytes follow its end. Kafka's
// brokers accept such a stream, but other readers may not.
var errTrailingBytes = errors.New("bytes after the end of the compressed stream")

// codecNames are the values of compression.type, by codec.
var codecNames = []string{"uncompressed", "gzip", "snappy", "lz4", "zstd"}

func codecName(codec int8) string {
	if codec < 0 || int(codec) >= len(codecNames) {
		return "unknown"
	}
	return codecNames[codec]
}

// openInflater returns a reader of the decompressed body. The caller reads to the end or to
// the first error, and then calls release, which returns the decoder to its pool.
func openInflater(codec int8, body []byte) (r io.Reader, release func(), err error) {
	switch codec {
	case codecGzip:
		return openGzip(body)
	case codecSnappy:
		return openBlocks(func(s *blockReader) error { return s.openSnappy(body) })
	case codecLZ4:
		return openBlocks(func(s *blockReader) error { return s.openLZ4(body) })
	case codecZstd:
		return openZstd(body)
	}
	return nil, nil, errors.New("unknown codec")
}

// inflateMemory returns the memory in bytes of a decoder for body, 0 if it is at most
// maxKeptWindow. It ignores malformed parts.
func inflateMemory(codec int8, body []byte) int64 {
	need := int64(0)
	switch codec {
	case codecSnappy:
		need = snappyMemory(body)
	case codecZstd:
		for len(body) > 0 {
			f, err := parseZstdFrame(body)
			if err != nil {
				break
			}
			need = max(need, f.window)
			body = body[f.size:]
		}
	}
	if need <= maxKeptWindow {
		return 0
	}
	return need
}

// gzipInflater reads gzip members as Java's GZIPInputStream does: one after the other,
// until other bytes follow.
type gzipInflater struct {
	src      bytes.Reader
	dec      gzip.Reader
	trailing bool
}

var gzips = sync.Pool{New: func() any { return new(gzipInflater) }}

func openGzip(body []byte) (io.Reader, func(), error) {
	g := gzips.Get().(*gzipInflater)
	release := func() { g.src.Reset(nil); gzips.Put(g) }
	g.src.Reset(body)
	g.trailing = false
	if err := g.dec.Reset(&g.src); err != nil {
		release()
		return nil, nil, err
	}
	g.dec.Multistream(false)
	return g, release, nil
}

// Read implements io.Reader.
func (g *gzipInflater) Read(p []byte) (int, error) {
	n, err := g.dec.Read(p)
	if !errors.Is(err, io.EOF) || g.src.Len() == 0 && !g.trailing {
		return n, err
	}
	g.trailing = true
	if g.src.Len() == 0 || g.dec.Reset(&g.src) != nil {
		g.src.Reset(nil)
		return n, errTrailingBytes
	}
	g.dec.Multistream(false)
	return n, nil
}

// zstdInflater decompresses zstd frames on the caller's goroutine.
type zstdInflater struct {
	rest []byte // the next frames
	src  zstdSource
	dec  *zstd.Decoder
}

var zstds = sync.Pool{New: func() any { return new(zstdInflater) }}

func openZstd(body []byte) (io.Reader, func(), error) {
	z := zstds.Get().(*zstdInflater)
	large := inflateMemory(codecZstd, body) > 0
	release := func() {
		z.rest = nil
		z.src = zstdSource{}
		if !large {
			zstds.Put(z)
		}
	}
	if z.dec == nil {
		dec, err := zstd.NewReader(nil,
			zstd.WithDecoderConcurrency(1),
			zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxWindow(maxZstdWindow))
		if err != nil {
			return nil, nil, err
		}
		z.dec = dec
	}
	z.rest = body
	if err := z.next(); err != nil {
		release()
		return nil, nil, err
	}
	return z, release, nil
}

// next starts the next frame with content, or returns io.EOF.
func (z *zstdInflater) next() error {
	for len(z.rest) > 0 {
		f, err := parseZstdFrame(z.rest)
		if err != nil {
			return err
		}
		frame := z.rest
		z.rest = z.rest[f.size:]
		if f.window > 0 {
			z.src = newZstdSource(frame, f)
			return z.dec.Reset(&z.src)
		}
	}
	return io.EOF
}

// Read implements io.Reader.
func (z *zstdInflater) Read(p []byte) (int, error) {
	n, err := z.dec.Read(p)
	if errors.Is(err, io.EOF) {
		err = z.next()
	}
	return n, err
}
