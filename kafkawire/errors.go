package kafkawire

import (
	"errors"
	"fmt"
)

var (
	// ErrFrameSize is returned when a frame's size field is negative or too small for a
	// header. Close the connection: the next frame cannot be found.
	ErrFrameSize = errors.New("frame size is invalid")
	// ErrFrameTooLarge is returned when a frame's size field exceeds the limit. The frame's
	// body was not read.
	ErrFrameTooLarge = errors.New("frame exceeds the size limit")
	// ErrTLSOnPlaintext is returned when a TLS handshake starts instead of a Kafka frame.
	// It is an ErrFrameTooLarge.
	ErrTLSOnPlaintext = fmt.Errorf("peer speaks TLS to a plaintext listener: set the client's security.protocol to match the listener: %w", ErrFrameTooLarge)
	// ErrHTTP is returned when an HTTP request starts instead of a Kafka frame. It is an
	// ErrFrameTooLarge.
	ErrHTTP = fmt.Errorf("peer speaks HTTP to a Kafka listener: the HTTP endpoints are on the admin port: %w", ErrFrameTooLarge)

	// ErrMalformed is returned when a message ends early, has bytes after its end, or
	// contains an invalid length.
	ErrMalformed = errors.New("malformed message")
	// ErrUnknownAPI is returned when a request's API key is not in the protocol.
	ErrUnknownAPI = errors.New("unknown API key")
	// ErrUnsupportedVersion is returned when a request's version is unknown. Kafka responds with UNSUPPORTED_VERSION.
	ErrUnsupportedVersion = errors.New("unsupported API version")
	// ErrFollowerFetch is returned when a Fetch claims to come from a replica. Clients
	// never send such a request: followers see uncommitted data and delay the high
	// watermark.
	ErrFollowerFetch = errors.New("fetch carries a replica id")
)
