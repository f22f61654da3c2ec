package kafkawire

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Snappy and zstd have two framings each. Java compresses a stream of unknown size. Other clients compress all records at once
// and put the size first ("sized"): snappy as one bare block, zstd in the frame header. Some of these clients cannot read a
// stream, so rewritten batches keep their original framing.

// The frame header descriptor of zstd (RFC 8878, 3.1.1.1.1).
const (
	zstdDescriptorAt  = 4
	zstdChecksum      = 0x04
	zstdSingleSegment = 0x20 // it has a content size, too
	zstdSizeField     = 0xc0
	zstdSizeOf4Bytes  = 0x80
)

// Sized reports whether a batch's compressed records begin with their decompressed size. A zstd frame with a checksum does not
// count: the encoders whose clients need the size write no checksum. Also, this package's short streams have both a size and a
// checksum, and Keep must treat such frames in existing Raft logs as before.
func (b Batch) Sized() bool {
	body := b[BatchHeaderLen:]
	switch b.Codec() {
	case codecSnappy:
		return !bytes.HasPrefix(body, xerialMagic)
	case codecZstd:
		return len(body) > zstdDescriptorAt && body[zstdDescriptorAt]&(zstdSizeField|zstdSingleSegment) != 0 &&
			body[zstdDescriptorAt]&zstdChecksum == 0
	}
	return false
}

// makeSized converts the stream at out[from:], which this package compressed from size bytes, to the sized framing. Its output is
// part of the Raft log format and must never change: see Keep.
func makeSized(out []byte, from int, codec int8, size int) []byte {
	switch codec {
	case codecSnappy: // the elements of blocks may follow each other, because none refers to another block
		blocks := out[from+xerialHeaderLen:]
		out = binary.AppendUvarint(out[:from], uint64(size))
		for len(blocks) > 0 {
			end := 4 + int(binary.BigEndian.Uint32(blocks))
			_, n := binary.Uvarint(blocks[4:])
			out = append(out, blocks[4+n:end]...)
			blocks = blocks[end:]
		}
	case codecZstd:
		descriptor := &out[from+zstdDescriptorAt]
		if *descriptor&zstdChecksum != 0 { // the batch has its own
			*descriptor &^= zstdChecksum
			out = out[:len(out)-4]
		}
		if *descriptor&(zstdSizeField|zstdSingleSegment) == 0 {
			*descriptor |= zstdSizeOf4Bytes
			out = slices.Insert(out, from+zstdWindowAt+1, binary.LittleEndian.AppendUint32(nil, uint32(size))...)
		}
	}
	return out
}

// appendFramed appends records, at least one byte, in a codec at its default level.
func appendFramed(dst []byte, codec int8, sized bool, records []byte) ([]byte, error) {
	out, err := appendDeflated(dst, codec, records)
	if err != nil || !sized {
		return out, err
	}
	return makeSized(out, len(dst), codec, len(records)), nil
}
