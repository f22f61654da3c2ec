package server

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"time"
)

// librdkafka sends a request for each partition, without waiting for the responses. The reader serves them one after the other, so
// with a quorum check each, their round trips would add up. The node therefore notes when it last read from the socket. One check
// that begins after that serves all requests in the buffer (proxy.LastCheck).

const readBufferBytes = 16 << 10

// setUpReading puts the buffer, and TLS if the listener has it, on top of the socket.
func (c *conn) setUpReading(l Listener) {
	c.nc = c.raw
	c.br = bufio.NewReaderSize(timedReader{c.raw, &c.clientState.lastRead}, readBufferBytes)
	if l.TLS != nil {
		// TLS returns one record at a time, and reads little ahead, so it needs a buffer below it too.
		c.nc = tls.Server(bufferedConn{c.raw, c.br}, l.TLS)
		c.br = bufio.NewReaderSize(c.nc, readBufferBytes)
	}
}

// timedReader notes when its last read ended.
type timedReader struct {
	from  io.Reader
	ended *time.Time
}

// Read implements io.Reader.
func (r timedReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	*r.ended = time.Now()
	return n, err
}

// bufferedConn is a connection that is read through a buffer.
type bufferedConn struct {
	net.Conn
	buffer *bufio.Reader
}

// Read implements io.Reader.
func (c bufferedConn) Read(b []byte) (int, error) { return c.buffer.Read(b) }
