// Package batchframe sends messages with record batches to a broker, without copying large records.
package batchframe

import (
	"encoding/binary"
	"io"
	"net"

	"lockstep/kafkawire"
)

// inlineBody is the largest size of records that are copied into the frame's own buffer.
// For larger records another piece in a vectored write costs less than a copy.
const inlineBody = 4 << 10

// keptBuffer is the largest buffer that is kept between messages.
const keptBuffer = 4 << 20

// Frame is an encoded message with record batches. It copies headers and small records into its own buffer, and refers to large
// records where they are. One goroutine uses it, for one message after the other.
type Frame struct {
	own    []byte      // everything but large bodies, in order
	bodies []frameBody // in order
	pieces net.Buffers // own and bodies, as Send writes them
}

// frameBody is a body to be inserted at position at of own.
type frameBody struct {
	at    int
	bytes []byte
}

// Begin returns the buffer of a new message. The caller appends to it, and passes it to End.
func (f *Frame) Begin() []byte {
	f.bodies = f.bodies[:0]
	return append(f.own[:0], 0, 0, 0, 0) // the length, which End sets
}

// AppendBatch adds a batch to the message in b. body must not change until Send has returned.
func (f *Frame) AppendBatch(b []byte, head *[kafkawire.BatchHeaderLen]byte, body []byte) []byte {
	b = append(b, head[:]...)
	if len(body) <= inlineBody {
		return append(b, body...)
	}
	f.bodies = append(f.bodies, frameBody{at: len(b), bytes: body})
	return b
}

// End completes the message in b.
func (f *Frame) End(b []byte) {
	size := len(b) - 4
	for _, body := range f.bodies {
		size += len(body.bytes)
	}
	binary.BigEndian.PutUint32(b, uint32(size))
	f.own = b
}

// Send writes the message and releases the records.
func (f *Frame) Send(w io.Writer) error {
	f.pieces = f.pieces[:0]
	from := 0
	for _, body := range f.bodies {
		f.pieces = append(f.pieces, f.own[from:body.at], body.bytes)
		from = body.at
	}
	f.pieces = append(f.pieces, f.own[from:])
	left := f.pieces // WriteTo consumes it
	_, err := left.WriteTo(w)

	clear(f.pieces)
	clear(f.bodies)
	if cap(f.own) > keptBuffer {
		f.own = nil
	}
	return err
}
