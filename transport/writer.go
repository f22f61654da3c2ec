package transport

import (
	"bufio"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	writeQueue   = 64 // messages that may wait; then their senders block
	writesPerRun = 64 // small messages written between two parts of a large one
)

// outgoing is a message that is being sent. The writer copies its payload in parts, and does
// not hold mu while it writes to the network. So a sender that gives up gets its payload back
// at once.
type outgoing struct {
	message
	taken     func() // called before the last part is sent; may be nil
	mu        sync.Mutex
	sent      int  // payload bytes copied so far
	finished  bool // the last part was copied: the peer may get the message
	withdrawn bool
}

// withdraw takes the message back. It returns false if the peer may get it. After that the
// writer does not read the payload.
func (o *outgoing) withdraw() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.payload = nil
	o.withdrawn = !o.finished
	return o.withdrawn
}

// take encodes the next part into b, which has room for the largest frame. It returns the bytes
// to send, none if the message was withdrawn before its first part, and whether more follows.
func (o *outgoing) take(b []byte) ([]byte, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.withdrawn && o.sent == 0:
		return nil, false
	case o.withdrawn:
		putHeader(b, o.id, frameAbort, 0, 0)
		return b[:frameHeader], false
	}
	n := min(len(o.payload)-o.sent, maxChunk)
	kind := o.kind
	more := o.sent+n < len(o.payload)
	if more {
		kind |= moreFollows
	}
	putHeader(b, o.id, kind, o.method, n)
	copy(b[frameHeader:], o.payload[o.sent:o.sent+n])
	o.sent += n
	if !more {
		o.finished = true
		o.payload = nil
		if o.taken != nil {
			o.taken()
		}
	}
	return b[:frameHeader+n], more
}

// writer writes a call connection. It alternates between messages in several parts and small
// ones.
type writer struct {
	small, large chan *outgoing
	pong         chan struct{}    // full while a ping awaits its pong
	ping         <-chan time.Time // nil on the accepting side
	stop         <-chan struct{}  // closed when the connection ended
	onPart       func()           // called for each part of a large message but the last; may be nil

	out *bufio.Writer
	buf []byte
}

// newWriter makes the writer of a connection, which runs until stop is closed.
func newWriter(c net.Conn, timeout time.Duration, ping <-chan time.Time, stop <-chan struct{}) *writer {
	return &writer{
		small: make(chan *outgoing, writeQueue),
		large: make(chan *outgoing),
		pong:  make(chan struct{}, 1),
		ping:  ping,
		stop:  stop,
		out:   bufio.NewWriterSize(deadlineWriter{c, timeout}, maxChunk+frameHeader),
		buf:   make([]byte, frameHeader+maxChunk),
	}
}

// queue returns the queue for a message of this size.
func (w *writer) queue(o *outgoing) chan<- *outgoing {
	if len(o.payload) > maxChunk {
		return w.large
	}
	return w.small
}

// run writes until stop is closed or a write fails. Every round ends with a flush.
func (w *writer) run() error {
	var large *outgoing
	for {
		if large == nil {
			var err error
			select {
			case large = <-w.large:
			case o := <-w.small:
				_, err = w.put(o)
			case <-w.pong:
				err = w.putBare(framePong)
			case <-w.ping:
				err = w.putBare(framePing)
			case <-w.stop:
				return nil
			}
			if err != nil {
				return err
			}
		}
		if large != nil {
			more, err := w.put(large)
			if err != nil {
				return err
			}
			if !more {
				large = nil
			}
		}
		if err := w.drain(); err != nil {
			return err
		}
		if err := w.out.Flush(); err != nil {
			return err
		}
	}
}

// drain writes the small messages that wait now.
func (w *writer) drain() error {
	for range writesPerRun {
		var err error
		select {
		case o := <-w.small:
			_, err = w.put(o)
		case <-w.pong:
			err = w.putBare(framePong)
		case <-w.ping:
			err = w.putBare(framePing)
		default:
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) put(o *outgoing) (more bool, err error) {
	b, more := o.take(w.buf)
	_, err = w.out.Write(b)
	if more && w.onPart != nil {
		w.onPart()
	}
	return more, err
}

func (w *writer) putBare(kind uint8) error {
	putHeader(w.buf, 0, kind, 0, 0)
	_, err := w.out.Write(w.buf[:frameHeader])
	return err
}

// deadlineWriter sets a deadline for every write, and for every writeStep of a large one.
type deadlineWriter struct {
	c       net.Conn
	timeout time.Duration
}

func (w deadlineWriter) Write(b []byte) (written int, err error) {
	for step := range slices.Chunk(b, writeStep) {
		if err := w.c.SetWriteDeadline(time.Now().Add(w.timeout)); err != nil {
			return written, err
		}

		n, err := w.c.Write(step)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// idleReader fails if nothing arrives for timeout.
type idleReader struct {
	c       net.Conn
	timeout time.Duration
}

func (r idleReader) Read(b []byte) (int, error) {
	if err := r.c.SetReadDeadline(time.Now().Add(r.timeout)); err != nil {
		return 0, err
	}
	return r.c.Read(b)
}
