package kafkawire

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/klauspost/compress/snappy"
)

var errSnappy = errors.New("snappy block is malformed")

// snappyMaxRatio is more than one byte of a snappy block can expand to: a copy of three
// bytes yields at most 64.
const snappyMaxRatio = 22

// snappyBlock decompresses one raw snappy block (format_description.txt of google/snappy),
// without extensions. It checks the claimed length against what the block can expand to,
// before it allocates memory.
func (r *blockReader) snappyBlock(src []byte) ([]byte, error) {
	size, n := binary.Uvarint(src)
	if n <= 0 || n > 5 || size > uint64(len(src))*snappyMaxRatio {
		return nil, errSnappy
	}
	// Decode would also accept S2's extensions, which Java's library does not read.
	dst, err := snappy.DecodeStrict(r.room(int(size)), src)
	if err != nil {
		return nil, errSnappy
	}
	return dst, nil
}

// snappyMemory returns the decompressed size of the largest block in body, as claimed. It
// ignores sizes that snappyBlock refuses.
func snappyMemory(body []byte) (most int64) {
	claimed := func(block []byte) {
		if size, n := binary.Uvarint(block); n > 0 && size <= uint64(len(block))*snappyMaxRatio {
			most = max(most, int64(size))
		}
	}
	if !bytes.HasPrefix(body, xerialMagic) {
		claimed(body)
		return most
	}
	for body = body[min(len(body), xerialHeaderLen):]; len(body) > 4; {
		size := int64(binary.BigEndian.Uint32(body))
		body = body[4:]
		if size > int64(len(body)) {
			break
		}
		claimed(body[:size])
		body = body[size:]
	}
	return most
}
