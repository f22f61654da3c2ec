package kafkawire

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// storedBlock is the most bytes of a block that appendStored writes. It suits every codec.
const storedBlock = 32 << 10

// appendStored appends records (at least one byte) in a codec's format without compressing them. Its output is part of the Raft
// log format and must never change: see Keep.
func appendStored(dst []byte, codec int8, records []byte) []byte {
	le := binary.LittleEndian
	left := len(records)
	dst = append(dst, storedStart[codec]...)
	for block := range slices.Chunk(records, storedBlock) {
		n := len(block)
		last := byte(0)
		left -= n
		if left == 0 {
			last = 1
		}
		switch codec {
		case codecGzip: // RFC 1951, 3.2.4
			dst = le.AppendUint16(le.AppendUint16(append(dst, last), uint16(n)), ^uint16(n))
		case codecSnappy: // a block of one literal, whose length has two bytes
			head := le.AppendUint16(append(binary.AppendUvarint(nil, uint64(n)), 61<<2), uint16(n-1))
			dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(head)+n)), head...)
		case codecLZ4:
			dst = le.AppendUint32(dst, uint32(n)|1<<31)
		case codecZstd: // RFC 8878, 3.1.1.2
			dst = append(dst, byte(n<<3)|last, byte(n>>5), byte(n>>13))
		}
		dst = append(dst, block...)
	}
	switch codec {
	case codecGzip:
		dst = le.AppendUint32(le.AppendUint32(dst, crc32.ChecksumIEEE(records)), uint32(len(records)))
	case codecLZ4:
		dst = le.AppendUint32(dst, 0)
	}
	return dst
}

// storedStart is what precedes the first block.
var storedStart = [...]string{
	codecNone:   "",
	codecGzip:   "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff",
	codecSnappy: "\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01",
	codecLZ4:    "\x04\x22\x4d\x18\x60\x40\x82", // independent blocks of 64 KiB, no checksums
	codecZstd:   "\x28\xb5\x2f\xfd\x00\x38",     // a window of 128 KiB
}
