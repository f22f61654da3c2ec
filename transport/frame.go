package transport

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
)

// Layout of one frame on a call connection, numbers big-endian:
//
//	length 4 | id 8 | kind 1 | method 1 | part of a payload
//
// length counts the bytes after it. A payload above maxChunk is sent in several frames with the
// same id, kind and method. All but the last have moreFollows set. Frames of other ids may come
// between them, so a small call does not wait for a large one. Each side sends at most one
// payload in parts at a time, so the receiver holds at most one that is incomplete.
const (
	frameHeader = 14
	frameFixed  = frameHeader - 4 // counted by length, besides the payload
	maxChunk    = 64 << 10

	moreFollows = 0x80
)

// The kinds of frames.
const (
	frameRequest  = 1 // dialler: a call
	frameResponse = 2 // acceptor: the handler's response
	frameError    = 3 // acceptor: the text of the handler's error
	frameBusy     = 4 // acceptor: not executed, too much is running
	frameNoMethod = 5 // acceptor: not executed, there is no handler
	frameCancel   = 6 // dialler: the caller gave up
	frameAbort    = 7 // either: the rest of a payload in parts will not come
	framePing     = 8 // dialler: keeps an idle connection open
	framePong     = 9 // acceptor: the response to a ping
)

// message is one frame, or all frames of one payload.
type message struct {
	id      uint64
	kind    uint8
	method  uint8
	payload []byte
}

// putHeader encodes the header of a frame with n payload bytes.
func putHeader(b []byte, id uint64, kind, method uint8, n int) {
	binary.BigEndian.PutUint32(b, uint32(frameFixed+n))
	binary.BigEndian.PutUint64(b[4:], id)
	b[12] = kind
	b[13] = method
}

// frameReader reads messages. One goroutine owns it.
type frameReader struct {
	r    io.Reader
	max  int      // bytes of the largest payload
	part *message // the incomplete payload, or nil
	last int      // bytes of the last payload that came in parts

	onPart func() // called for each part of a payload but the last; may be nil
}

// next returns the next complete message. It allocates the payload as the bytes arrive, so a
// large length alone costs no memory.
func (f *frameReader) next() (message, error) {
	for {
		m, done, err := f.frame()
		if err != nil || done {
			return m, err
		}
	}
}

// frame reads one frame. It returns false if the message is not complete yet.
func (f *frameReader) frame() (message, bool, error) {
	var head [frameHeader]byte
	if _, err := io.ReadFull(f.r, head[:4]); err != nil {
		return message{}, false, err
	}
	length := binary.BigEndian.Uint32(head[:4])
	if length < frameFixed || length > frameFixed+maxChunk {
		return message{}, false, fmt.Errorf("%w: frame of %d bytes", errProtocol, length)
	}
	if _, err := io.ReadFull(f.r, head[4:]); err != nil {
		return message{}, false, noEOF(err)
	}
	m := message{id: binary.BigEndian.Uint64(head[4:]), kind: head[12] &^ moreFollows, method: head[13]}
	more := head[12]&moreFollows != 0
	n := int(length - frameFixed)
	if err := f.allowed(m, more, n); err != nil {
		return message{}, false, err
	}
	if m.kind == frameAbort {
		f.part = nil
		return message{}, false, nil
	}
	continues := f.continues(m)
	if continues {
		m = *f.part
	}
	if more && !continues {
		// Preallocate by the last size: replica fetch responses are about equally large, and regrowing is expensive.
		m.payload = make([]byte, 0, min(f.last+f.last/8, f.max))
	}
	if n > 0 {
		var err error
		if m.payload, err = readMore(f.r, m.payload, n); err != nil {
			return message{}, false, err
		}
	}
	switch {
	case more:
		f.part = &m
		if f.onPart != nil {
			f.onPart()
		}
		return message{}, false, nil
	case continues:
		f.part = nil
		f.last = len(m.payload)
		if cap(m.payload) > 2*f.last { // the receiver may retain it
			m.payload = bytes.Clone(m.payload)
		}
	}
	return m, true, nil
}

// continues reports whether a frame belongs to the incomplete payload.
func (f *frameReader) continues(m message) bool {
	return f.part != nil && f.part.id == m.id && f.part.kind == m.kind && f.part.method == m.method
}

// allowed checks a frame's header, given the frames before it.
func (f *frameReader) allowed(m message, more bool, n int) error {
	have := 0
	if f.continues(m) {
		have = len(f.part.payload)
	}
	switch {
	case m.kind < frameRequest || m.kind > framePong:
		return fmt.Errorf("%w: frame of kind %d", errProtocol, m.kind)
	case m.kind > frameError && (more || n > 0):
		return fmt.Errorf("%w: payload in a frame of kind %d", errProtocol, m.kind)
	case m.kind == frameAbort && (f.part == nil || f.part.id != m.id):
		return fmt.Errorf("%w: abort of a payload that is not in flight", errProtocol)
	case more && n == 0:
		return fmt.Errorf("%w: empty part", errProtocol)
	case more && f.part != nil && !f.continues(m):
		return fmt.Errorf("%w: two payloads in parts at a time", errProtocol)
	case n > f.max-have:
		return fmt.Errorf("%w: payload above %d bytes", errProtocol, f.max)
	}
	return nil
}

// readMore appends n bytes, at most maxChunk, to b.
func readMore(r io.Reader, b []byte, n int) ([]byte, error) {
	at := len(b)
	if cap(b)-at < n {
		// doubling keeps the cost of copying linear
		grown := make([]byte, at, max(2*cap(b), at+n))
		copy(grown, b)
		b = grown
	}
	b = b[:at+n]
	if _, err := io.ReadFull(r, b[at:]); err != nil {
		return nil, noEOF(err)
	}
	return b, nil
}
