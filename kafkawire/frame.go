package kafkawire

import (
	"encoding/binary"
	"fmt"
	"io"
)

const (
	// MaxFrameSize is the largest frame in bytes that is ever read, whatever the caller's
	// limit: Kafka's default of socket.request.max.bytes.
	MaxFrameSize = 100 << 20

	// frameSizeLen is the length in bytes of a frame's size field.
	frameSizeLen = 4
	// minRequestLen is the shortest request: key, version and correlation id.
	minRequestLen = 8
	// minResponseLen is the shortest response: a correlation id.
	minResponseLen = 4
)

// ReadFrameSize reads and checks the size field of a request frame, so that the caller can reserve memory for the body. limit
// is in bytes, and at most MaxFrameSize counts. It returns io.EOF if r ends before the field, io.ErrUnexpectedEOF if r ends
// within it, or ErrFrameSize, ErrFrameTooLarge, ErrTLSOnPlaintext or ErrHTTP.
func ReadFrameSize(r io.Reader, limit int32) (int32, error) {
	var head [frameSizeLen]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, err
	}

	size := int32(binary.BigEndian.Uint32(head[:]))
	limit = min(limit, MaxFrameSize)
	switch {
	case size > limit:
		if err := foreignProtocol(head); err != nil {
			return 0, err
		}
		return 0, fmt.Errorf("%w: %d bytes, limit %d", ErrFrameTooLarge, size, limit)
	case size < minRequestLen:
		return 0, fmt.Errorf("%w: %d bytes", ErrFrameSize, size)
	}
	return size, nil
}

// foreignProtocol returns an error if the first four bytes are those of TLS or HTTP. As a
// frame size, all of them are far above MaxFrameSize.
func foreignProtocol(head [frameSizeLen]byte) error {
	if head[0] == 0x16 && head[1] == 0x03 { // handshake record, TLS 1.x
		return ErrTLSOnPlaintext
	}
	switch string(head[:]) {
	case "GET ", "POST", "HEAD", "PUT ", "OPTI", "DELE", "CONN", "PATC", "TRAC", "PRI ":
		return ErrHTTP
	}
	return nil
}

// AppendFrameSize appends the size field of a frame whose body has size bytes.
func AppendFrameSize(dst []byte, size int) []byte {
	return binary.BigEndian.AppendUint32(dst, uint32(size))
}

// WriteFrame writes body as one frame in two writes; give it a buffered writer.
func WriteFrame(w io.Writer, body []byte) error {
	head := AppendFrameSize(make([]byte, 0, frameSizeLen), len(body))
	if _, err := w.Write(head); err != nil {
		return err
	}
	_, err := w.Write(body)
	return err
}
