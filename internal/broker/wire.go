package broker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// firstChunk is how much memory readFrame allocates before any byte has arrived. Then the
// buffer grows with the bytes that come in. The largest Fetch response of a copy, with 8 MiB of records, fits at once.
const firstChunk = 9 << 20

// readFrame reads one length-prefixed frame and returns its body.
func readFrame(r io.Reader, maxBytes int) ([]byte, error) {
	var prefix [4]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return nil, err
	}
	size := int64(int32(binary.BigEndian.Uint32(prefix[:])))
	if size < 4 || size > int64(maxBytes) {
		return nil, fmt.Errorf("%w: frame of %d bytes, limit %d", ErrMalformed, size, maxBytes)
	}
	body := make([]byte, 0, min(size, firstChunk))
	for int64(len(body)) < size {
		if len(body) == cap(body) {
			grown := make([]byte, len(body), min(size, 8*int64(cap(body))))
			copy(grown, body)
			body = grown
		}
		end := min(int64(cap(body)), size)
		n, err := io.ReadFull(r, body[len(body):end])
		body = body[:len(body)+n]
		if err != nil {
			return nil, noEOF(err)
		}
	}
	return body, nil
}

// noEOF replaces io.EOF inside a frame by io.ErrUnexpectedEOF.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// correlation returns the correlation id at the start of a response frame, which has at
// least 4 bytes.
func correlation(body []byte) int32 { return int32(binary.BigEndian.Uint32(body)) }

// decodeResponse decodes a response frame into resp, whose version is set. Byte fields of
// resp share memory with body.
func decodeResponse(body []byte, resp kmsg.Response) error {
	// Chronik (a Kafka-compatible broker) advertises APIs that it lacks, and responds to them with nothing but this code.
	if len(body) == 6 && int16(binary.BigEndian.Uint16(body[4:])) == kerr.UnsupportedVersion.Code {
		return fmt.Errorf("%w: %s", ErrUnsupported, kmsg.NameForKey(resp.Key()))
	}
	_, rest, err := kafkawire.ParseResponseHeader(resp.Key(), resp.GetVersion(), body)
	if err != nil {
		return fmt.Errorf("%w: response header tags", ErrMalformed)
	}
	if err := resp.ReadFrom(rest); err != nil {
		return fmt.Errorf("%w: %s v%d: %w", ErrMalformed, kmsg.NameForKey(resp.Key()), resp.GetVersion(), err)
	}
	return nil
}
