package embedded

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxFrame is the largest accepted request. A proxy sends little more than 30 MiB. kfake
// would allocate any size.
const maxFrame = 64 << 20

// frameHead is the size prefix, API key and version.
const frameHead = 8

var errBadFrame = errors.New("not a Kafka request")

// listen returns a listener that protects kfake from malformed frames.
func listen(network, address string, logger hclog.Logger) (net.Listener, error) {
	ln, err := net.Listen(network, address)
	if err != nil {
		return nil, err
	}
	return &guardListener{Listener: ln, logger: logger}, nil
}

type guardListener struct {
	net.Listener
	logger hclog.Logger
}

func (l *guardListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &guardConn{Conn: c, logger: l.logger}, nil
}

// guardConn checks the size and API key of every frame before the broker reads it: kfake
// panics on an unknown key and trusts any size. One goroutine at a time calls Read.
type guardConn struct {
	net.Conn
	logger hclog.Logger
	head   [frameHead]byte
	unread []byte // part of head that the broker has not read
	rest   int    // bytes of the frame after head that the broker has not read
	failed error
}

// Read implements net.Conn. A malformed frame ends the connection.
func (c *guardConn) Read(p []byte) (int, error) {
	if c.failed != nil {
		return 0, c.failed
	}
	if len(c.unread) == 0 && c.rest == 0 {
		if err := c.nextFrame(); err != nil {
			c.failed = err
			_ = c.Close()
			return 0, err
		}
	}
	if len(c.unread) > 0 {
		n := copy(p, c.unread)
		c.unread = c.unread[n:]
		return n, nil
	}
	n, err := c.Conn.Read(p[:min(len(p), c.rest)])
	c.rest -= n
	return n, err
}

func (c *guardConn) nextFrame() error {
	if _, err := io.ReadFull(c.Conn, c.head[:]); err != nil {
		return err
	}
	rest, err := checkHead(c.head)
	if err != nil {
		c.logger.Warn("refused a frame", "remote", c.RemoteAddr().String(), "error", err)
		return err
	}
	c.unread, c.rest = c.head[:], rest
	return nil
}

// checkHead returns how many bytes of a frame follow its head.
func checkHead(head [frameHead]byte) (rest int, err error) {
	size := int32(binary.BigEndian.Uint32(head[:]))
	if size < frameHead || size > maxFrame {
		return 0, fmt.Errorf("%w: frame of %d bytes", errBadFrame, size)
	}
	key := int16(binary.BigEndian.Uint16(head[4:]))
	version := int16(binary.BigEndian.Uint16(head[6:]))
	req := kmsg.RequestForKey(key)
	if req == nil || version < 0 || version > req.MaxVersion() {
		return 0, fmt.Errorf("%w: API key %d version %d", errBadFrame, key, version)
	}
	return int(size) - (frameHead - 4), nil
}
