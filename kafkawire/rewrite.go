package kafkawire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Compression is how a topic's batches are stored (compression.type and the levels). The
// zero value keeps the producer's codec.
type Compression struct {
	Set   bool
	Codec int8 // as Batch.Codec
	Level int  // Kafka's level, or DefaultLevel
}

// rewrite is a batch that is rewritten while its records are checked.
type rewrite struct {
	out     batchBuffer
	records io.Writer // compresses into out
	codec   int8
	head    [2 * recordHead]byte // a record's head, and its length
}

// countingWriter counts the bytes that pass it.
type countingWriter struct {
	io.Writer
	n int
}

// Write implements io.Writer.
func (w *countingWriter) Write(p []byte) (int, error) {
	w.n += len(p)
	return w.Writer.Write(p)
}

// rewriteBatch returns a copy of b as it will be stored: in the topic's codec, with consecutive offset deltas, and with the
// leader's timestamps under LogAppendTime. If the codec is unchanged, so is the framing.
func rewriteBatch(b Batch, lim *Limits) (Part, *Rejection) {
	codec, level := lim.storedCodec(b)
	to := rewrite{codec: codec, out: batchBuffer{most: lim.maxStoredBytes()}}
	// Incompressible records get a little larger. The buffer must not grow for them.
	room := min(len(b)+len(b)/64+1<<10, to.out.most)
	to.out.b = append(make([]byte, 0, room), b[:BatchHeaderLen]...)
	w, release, err := openDeflater(to.codec, level, &to.out)
	if err != nil {
		return Part{}, to.rejection(err)
	}
	defer release()
	counted := countingWriter{Writer: w}
	to.records = &counted
	found, rejection := checkRecords(b, lim, &to)
	if rejection != nil {
		return Part{}, rejection
	}
	if err := w.Close(); err != nil {
		return Part{}, to.rejection(err)
	}
	made := Batch(to.out.b)
	if to.codec == b.Codec() && b.Sized() {
		made = makeSized(made, BatchHeaderLen, to.codec, counted.n)
	}
	if spare := cap(made) - len(made); spare > len(made)/4 {
		made = bytes.Clone(made) // only len(made) stays reserved until the commit
	}
	binary.BigEndian.PutUint32(made[offLength:], uint32(len(made)-batchPrefixLen))
	head := storedHeader(b, lim, found.newest)
	binary.BigEndian.PutUint16(head[:], binary.BigEndian.Uint16(head[:])&^attrCodecMask|uint16(to.codec))
	copy(made[offAttributes:], head[:])
	binary.BigEndian.PutUint32(made[offCRC:], crc32.Checksum(made[offAttributes:], castagnoli))
	return lim.Part(made, found.bytes+recordGrowth*int64(made.Count())), nil
}

// storedCodec returns the codec in which a batch is stored, and its level.
func (lim *Limits) storedCodec(b Batch) (codec int8, level int) {
	codec = b.Codec()
	level = DefaultLevel
	if lim.Compression.Set {
		codec = lim.Compression.Codec
		level = lim.Compression.Level
	}
	if lim.Refused.Has(codec) {
		return lim.Refused.substitute(), DefaultLevel
	}
	return codec, level
}

// maxStoredBytes returns how large a batch may become.
func (lim *Limits) maxStoredBytes() int {
	if lim.MaxBatchBytes > 0 {
		return lim.MaxBatchBytes
	}
	return DefaultMaxDecompressedBytes
}

// rejection returns the rejection for a batch that could not be rewritten.
func (r *rewrite) rejection(err error) *Rejection {
	if errors.Is(err, errBufferFull) {
		return refuse(kerr.MessageTooLarge, "record batch has more than %d bytes when it is stored as the topic's settings ask (%s)", r.out.most, codecName(r.codec))
	}
	return refuse(kerr.UnknownServerError, "compress records (%s): %s", codecName(r.codec), err)
}

// rewriteHead writes a record's leading fields anew: its index as the offset delta and, under LogAppendTime, a timestamp delta of
// 0. start is the record's position in the window; its old leading fields have been consumed.
func (c *recordCheck) rewriteHead(start int, timeDelta, offsetDelta int64) {
	newDelta := timeDelta
	if c.lim.AppendTimeMs != 0 {
		newDelta = 0
	}
	if newDelta == timeDelta && offsetDelta == int64(c.index) {
		return
	}
	mem := &c.to.head
	head := binary.AppendVarint(append(mem[:recordHead], 0), newDelta)
	head = binary.AppendVarint(head, int64(c.index))
	length := binary.AppendVarint(mem[:0], int64(len(head)-recordHead)+c.end-c.in.offset())
	c.in.forward(start)
	c.in.write(length)
	c.in.write(head[recordHead:])
	c.in.forwarded = c.in.pos
}

// storedHeaderLen is the length of the fields that storedHeader returns: attributes, last
// offset delta and both timestamps.
const storedHeaderLen = offProducerID - offAttributes

// storedHeader returns the header fields of a batch as they are to be stored. The highest
// timestamp is that of the records, and attributes that clients may not set are cleared.
func storedHeader(b Batch, lim *Limits, newest int64) (head [storedHeaderLen]byte) {
	copy(head[:], b[offAttributes:])
	attributes := uint16(b.Attributes()) & (attrCodecMask | attrTransactional)
	if lim.AppendTimeMs != 0 {
		attributes |= attrLeaderTime
		newest = lim.AppendTimeMs
		binary.BigEndian.PutUint64(head[offBaseTimestamp-offAttributes:], uint64(newest))
	}
	binary.BigEndian.PutUint16(head[:], attributes)
	binary.BigEndian.PutUint64(head[offMaxTimestamp-offAttributes:], uint64(newest))
	return head
}

// patch replaces bytes that the checksum covers and corrects it, without reading the rest
// of b. The checksum must be correct before.
func (b Batch) patch(at int, to []byte) { b.patchHeader(len(b), at, to) }

// patchHeader is patch for a batch of size bytes, of which b has the header.
func (b Batch) patchHeader(size, at int, to []byte) {
	diff := make([]byte, 0, storedHeaderLen)
	for i, c := range to {
		diff = append(diff, b[at+i]^c)
	}
	copy(b[at:], to)
	binary.BigEndian.PutUint32(b[offCRC:], b.CRC()^crcShift(bareCRC(diff), size-at-len(to)))
}
