package rawconn

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// maxCall bounds the bytes of one call. The garbage collector waits for a call to return.
	maxCall = 1 << 20
	// maxPieces is the kernel's IOV_MAX.
	maxPieces = 1024
)

// conn keeps the arguments and results of its calls in fields: a closure for each would be allocated.
type conn struct {
	*net.TCPConn
	socket syscall.RawConn

	reading sync.Mutex // guards in
	in      struct {
		try   func(fd uintptr) (done bool)
		buf   []byte
		n     int
		errno syscall.Errno
	}

	writing sync.Mutex // guards out
	out     struct {
		try    func(fd uintptr) (done bool)
		one    [1][]byte
		left   [][]byte
		pieces []unix.Iovec
		n      int
		errno  syscall.Errno
	}
}

// Wrap returns a connection that behaves like c, with the same errors. If c is no TCP connection, it
// returns c.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	w := &conn{TCPConn: tcp, socket: socket}
	w.in.try, w.out.try = w.receive, w.send
	return w
}

// Read implements io.Reader.
func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	c.reading.Lock()
	defer c.reading.Unlock()
	c.in.buf, c.in.errno = b, 0
	err := c.socket.Read(c.in.try)
	switch c.in.buf = nil; {
	case err != nil || c.in.errno != 0:
		return 0, c.failure("read", err, c.in.errno)
	case c.in.n == 0:
		return 0, io.EOF
	}
	return c.in.n, nil
}

func (c *conn) receive(fd uintptr) (done bool) {
	c.in.n, c.in.errno = Receive(fd, c.in.buf)
	return c.in.errno != unix.EAGAIN
}

// Receive reads what a socket holds, without waiting. EAGAIN says that it is empty.
func Receive(fd uintptr, b []byte) (int, syscall.Errno) {
	for {
		n, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(min(len(b), maxCall)), 0, 0, 0)
		if errno == 0 && n > 0 {
			noteRead(b[:n])
			return int(n), 0
		}
		if errno != unix.EINTR {
			return 0, errno
		}
	}
}

// Write implements io.Writer.
func (c *conn) Write(b []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.out.one[0] = b
	return c.write(c.out.one[:])
}

func (c *conn) writeBuffers(bufs [][]byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	return c.write(bufs)
}

func (c *conn) write(bufs [][]byte) (int, error) {
	noteWrite(bufs)
	c.out.left, c.out.n, c.out.errno = bufs, 0, 0
	err := c.socket.Write(c.out.try)
	c.out.left, c.out.one[0] = nil, nil
	if err != nil || c.out.errno != 0 {
		return c.out.n, c.failure("write", err, c.out.errno)
	}
	return c.out.n, nil
}

func (c *conn) send(fd uintptr) (done bool) {
	for c.nextPieces() {
		message := unix.Msghdr{Iov: &c.out.pieces[0]}
		message.SetIovlen(len(c.out.pieces))
		n, _, errno := unix.RawSyscall(unix.SYS_SENDMSG, fd, uintptr(unsafe.Pointer(&message)), unix.MSG_NOSIGNAL)
		clear(c.out.pieces)
		switch errno {
		case 0:
			c.advance(int(n))
		case unix.EINTR:
		case unix.EAGAIN:
			return false
		default:
			c.out.errno = errno
			return true
		}
	}
	return true
}

// nextPieces collects what the next call takes, and reports whether there is anything.
func (c *conn) nextPieces() bool {
	pieces, room := c.out.pieces[:0], maxCall
	for _, b := range c.out.left {
		if room == 0 || len(pieces) == maxPieces {
			break
		}
		if n := min(len(b), room); n > 0 {
			pieces, room = append(pieces, unix.Iovec{Base: &b[0]}), room-n
			pieces[len(pieces)-1].SetLen(n)
		}
	}
	c.out.pieces = pieces
	return len(pieces) > 0
}

// advance drops n bytes that were written.
func (c *conn) advance(n int) {
	c.out.n += n
	for len(c.out.left) > 0 && n >= len(c.out.left[0]) {
		n, c.out.left = n-len(c.out.left[0]), c.out.left[1:]
	}
	if n > 0 {
		c.out.left[0] = c.out.left[0][n:]
	}
}

// failure returns the error that package net would: the poller's, or else that of the call.
func (c *conn) failure(op string, poller error, errno syscall.Errno) error {
	cause := poller
	if wrapped, ok := errors.AsType[*net.OpError](poller); ok {
		cause = wrapped.Err
	} else if poller == nil {
		cause = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: cause}
}
