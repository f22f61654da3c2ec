package simnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// window is how many unread bytes a connection holds.
const window = 1 << 20

// stream is one direction of a connection.
type stream struct {
	n        *Network
	from, to int32
	relay    Relay

	mu      sync.Mutex // guards what follows
	pieces  []piece
	size    int
	ended   bool          // the sender closed it
	refused bool          // the receiver closed it
	reset   bool          // see Reset
	silent  bool          // see Silence
	changed chan struct{} // closed at every change
}

type piece struct {
	at      time.Time
	delay   time.Duration
	data    []byte
	arrived func()
}

func (s *stream) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	close(s.changed)
	s.changed = make(chan struct{})
}

type conn struct {
	in, out *stream

	mu          sync.Mutex // guards what follows
	closed      bool
	read, write time.Time // deadlines
}

func newConns(n *Network, a, b int32) (ours, theirs *conn) {
	there := &stream{n: n, from: a, to: b, changed: make(chan struct{})}
	back := &stream{n: n, from: b, to: a, changed: make(chan struct{})}
	there.relay, back.relay = n.relays(a, b)
	return &conn{in: back, out: there}, &conn{in: there, out: back}
}

// wait waits until one of the channels is closed or one of the times is reached.
func wait(a, b <-chan struct{}, times ...time.Time) {
	var next <-chan time.Time
	var first time.Time
	for _, at := range times {
		if !at.IsZero() && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	if !first.IsZero() {
		t := time.NewTimer(time.Until(first))
		defer t.Stop()
		next = t.C
	}
	select {
	case <-a:
	case <-b:
	case <-next:
	}
}

// limits returns the error of a connection that is closed or past its deadline.
func (c *conn) limits(write bool) (deadline time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	deadline = c.read
	if write {
		deadline = c.write
	}
	switch {
	case c.closed:
		return deadline, net.ErrClosed
	case !deadline.IsZero() && !time.Now().Before(deadline):
		return deadline, os.ErrDeadlineExceeded
	}
	return deadline, nil
}

func (c *conn) Read(b []byte) (int, error) {
	s := c.in
	for {
		open, healed := s.n.open(s.from, s.to)
		s.mu.Lock()
		changed, next := s.changed, time.Time{}
		deadline, err := c.limits(false)
		n := 0
		var arrived func()
		switch {
		case err != nil || !open:
		case s.reset:
			err = syscall.ECONNRESET
		case len(s.pieces) > 0 && !s.due().After(time.Now()):
			p := &s.pieces[0]
			arrived, p.arrived = p.arrived, nil
			n = copy(b, p.data)
			if p.data = p.data[n:]; len(p.data) == 0 {
				s.pieces = s.pieces[1:]
			}
			s.size -= n
		case len(s.pieces) > 0:
			next = s.due()
		case s.ended && !s.silent:
			err = io.EOF
		}
		s.mu.Unlock()
		if arrived != nil {
			arrived()
		}
		if n > 0 {
			s.change(func() {}) // there is room
		}
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		wait(changed, healed, next, deadline)
	}
}

func (c *conn) Write(b []byte) (int, error) {
	s := c.out
	for {
		deadline, err := c.limits(true)
		open, healed := s.n.open(s.to, s.from) // a refusal must come back over this link
		late := time.Now().Add(s.n.latency(s.from, s.to))
		s.mu.Lock()
		changed := s.changed
		full := s.size >= window
		refused := (s.refused && !s.silent || s.reset) && open
		s.mu.Unlock()
		switch {
		case err != nil:
			return 0, err
		case refused:
			return 0, syscall.EPIPE
		case !full:
			for _, p := range s.relay(bytes.Clone(b)) {
				c.send(p, late)
			}
			return len(b), nil
		}
		wait(changed, healed, deadline)
	}
}

func (c *conn) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.out.change(func() { c.out.ended = true })
	c.in.change(func() { c.in.refused = true })
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return addr(Address(c.out.from)) }
func (c *conn) RemoteAddr() net.Addr { return addr(Address(c.out.to)) }

func (c *conn) setDeadlines(f func()) error {
	c.mu.Lock()
	f()
	c.mu.Unlock()
	c.in.change(func() {})
	c.out.change(func() {})
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	return c.setDeadlines(func() { c.read, c.write = t, t })
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.setDeadlines(func() { c.read = t })
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.setDeadlines(func() { c.write = t })
}
