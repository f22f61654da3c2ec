package kafkaclient

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
)

// Bounds of the first response on a connection, which is that to ApiVersions.
const (
	minFirstResponse = 6 // a correlation id and an error code
	maxFirstResponse = 1 << 20
)

// dialer makes connections that end with a context, because sarama's calls take none.
type dialer struct {
	ctx context.Context
	tls *tls.Config
}

// Dial also does the TLS handshake, so that its failure can be told from later ones.
func (d dialer) Dial(network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(d.ctx, network, addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	context.AfterFunc(d.ctx, func() { conn.Close() })

	if d.tls == nil {
		return newKafkaConn(conn), nil
	}

	secure := tls.Client(conn, d.tls)
	err = secure.HandshakeContext(d.ctx)
	if err == nil {
		return newKafkaConn(secure), nil
	}

	conn.Close()
	if d.ctx.Err() != nil || isHangUp(err) {
		return nil, err // says nothing about certificates
	}
	return nil, fmt.Errorf("%w: %w", ErrTLS, err)
}

// kafkaConn checks the length of the first response. sarama allocates it unseen, and "HTTP" reads as more than 1 GiB.
type kafkaConn struct {
	net.Conn
	in      *bufio.Reader
	checked bool
}

func newKafkaConn(conn net.Conn) *kafkaConn {
	return &kafkaConn{Conn: conn, in: bufio.NewReader(conn)}
}

func (c *kafkaConn) Read(p []byte) (int, error) {
	if !c.checked {
		head, err := c.in.Peek(4)
		if err != nil {
			return 0, err
		}

		length := binary.BigEndian.Uint32(head)
		if length < minFirstResponse || length > maxFirstResponse {
			return 0, &net.OpError{Op: "read", Err: ErrNotKafka} // after any other type of error sarama would go on
		}
		c.checked = true
	}
	return c.in.Read(p)
}

// isAlert reports whether the server sent a TLS alert. crypto/tls exports no type for that.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

func isHangUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
