package raftnode

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// simNet is the network between simulated machines. Connections are in memory, and each has its
// own delays. So data on two connections may overtake each other.
type simNet struct {
	mu        sync.Mutex // guards what follows
	rnd       *rand.Rand
	listeners map[string]*simListener
	cuts      map[[2]int32]int // number of faults that cut a link, by from and to
	changed   chan struct{}    // closed when a cut begins or ends
}

func newSimNet(seed uint64) *simNet {
	return &simNet{rnd: rand.New(rand.NewPCG(seed, 2)), listeners: make(map[string]*simListener), cuts: make(map[[2]int32]int), changed: make(chan struct{})}
}

func simAddress(id int32) string { return fmt.Sprintf("node-%d:7400", id) }

// cut interrupts a link, or with -1 ends an interruption. Data that was sent meanwhile is
// delivered then.
func (n *simNet) cut(from, to int32, by int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[[2]int32{from, to}] += by
	close(n.changed)
	n.changed = make(chan struct{})
}

// open reports whether a link delivers. The channel is closed when that may change.
func (n *simNet) open(from, to int32) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cuts[[2]int32{from, to}] == 0, n.changed
}

// latency returns the delay of one piece of data.
func (n *simNet) latency() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Duration(50+n.rnd.IntN(300)) * time.Microsecond
}

// simPort is the network of one machine. It implements transport.Network.
type simPort struct {
	*simNet
	self int32
}

func (p simPort) Listen(_ context.Context, address string) (net.Listener, error) {
	l := &simListener{port: p, address: address, waiting: make(chan net.Conn), gone: make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.listeners[address] != nil {
		return nil, syscall.EADDRINUSE
	}
	p.listeners[address] = l
	return l, nil
}

func (p simPort) Dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for {
		p.mu.Lock()
		l := p.listeners[address]
		p.mu.Unlock()
		if l == nil {
			return nil, syscall.ECONNREFUSED
		}
		there, changed := p.open(p.self, l.port.self)
		back, _ := p.open(l.port.self, p.self)
		if !there || !back {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		ours, theirs := newSimConns(p.simNet, p.self, l.port.self)
		select {
		case l.waiting <- theirs:
			return ours, nil
		case <-l.gone:
			return nil, syscall.ECONNREFUSED
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

type simListener struct {
	port    simPort
	address string
	waiting chan net.Conn
	gone    chan struct{}
	once    sync.Once
}

func (l *simListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.waiting:
		return c, nil
	case <-l.gone:
		return nil, net.ErrClosed
	}
}

func (l *simListener) Close() error {
	l.once.Do(func() {
		close(l.gone)
		l.port.mu.Lock()
		defer l.port.mu.Unlock()
		delete(l.port.listeners, l.address)
	})
	return nil
}

func (l *simListener) Addr() net.Addr { return simAddr(l.address) }

type simAddr string

func (simAddr) Network() string  { return "sim" }
func (a simAddr) String() string { return string(a) }

// simWindow is how many unread bytes a connection holds.
const simWindow = 1 << 20

// simStream is one direction of a connection.
type simStream struct {
	n        *simNet
	from, to int32

	mu      sync.Mutex // guards what follows
	pieces  []simPiece
	size    int
	ended   bool          // the sender closed it
	refused bool          // the receiver closed it
	changed chan struct{} // closed at every change
}

type simPiece struct {
	at   time.Time
	data []byte
}

func (s *simStream) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	close(s.changed)
	s.changed = make(chan struct{})
}

type simConn struct {
	in, out *simStream

	mu          sync.Mutex // guards what follows
	closed      bool
	read, write time.Time // deadlines
}

func newSimConns(n *simNet, a, b int32) (ours, theirs *simConn) {
	there := &simStream{n: n, from: a, to: b, changed: make(chan struct{})}
	back := &simStream{n: n, from: b, to: a, changed: make(chan struct{})}
	return &simConn{in: back, out: there}, &simConn{in: there, out: back}
}

// simWait waits until one of the channels is closed or one of the times is reached.
func simWait(a, b <-chan struct{}, times ...time.Time) {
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
func (c *simConn) limits(write bool) (deadline time.Time, err error) {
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

func (c *simConn) Read(b []byte) (int, error) {
	s := c.in
	for {
		open, healed := s.n.open(s.from, s.to)
		s.mu.Lock()
		changed, next := s.changed, time.Time{}
		deadline, err := c.limits(false)
		n := 0
		switch {
		case err != nil || !open:
		case len(s.pieces) > 0 && !s.pieces[0].at.After(time.Now()):
			p := &s.pieces[0]
			n = copy(b, p.data)
			if p.data = p.data[n:]; len(p.data) == 0 {
				s.pieces = s.pieces[1:]
			}
			s.size -= n
		case len(s.pieces) > 0:
			next = s.pieces[0].at
		case s.ended:
			err = io.EOF
		}
		s.mu.Unlock()
		if n > 0 {
			s.change(func() {}) // there is room
		}
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		simWait(changed, healed, next, deadline)
	}
}

func (c *simConn) Write(b []byte) (int, error) {
	s := c.out
	for {
		deadline, err := c.limits(true)
		open, healed := s.n.open(s.to, s.from) // a refusal must come back over this link
		late := time.Now().Add(s.n.latency())
		s.mu.Lock()
		changed := s.changed
		full := s.size >= simWindow
		refused := s.refused && open
		s.mu.Unlock()
		switch {
		case err != nil:
			return 0, err
		case refused:
			return 0, syscall.EPIPE
		case !full:
			s.change(func() {
				if n := len(s.pieces); n > 0 && s.pieces[n-1].at.After(late) {
					late = s.pieces[n-1].at
				}
				s.pieces = append(s.pieces, simPiece{late, append([]byte(nil), b...)})
				s.size += len(b)
			})
			return len(b), nil
		}
		simWait(changed, healed, deadline)
	}
}

func (c *simConn) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.out.change(func() { c.out.ended = true })
	c.in.change(func() { c.in.refused = true })
	return nil
}

func (c *simConn) LocalAddr() net.Addr  { return simAddr(simAddress(c.out.from)) }
func (c *simConn) RemoteAddr() net.Addr { return simAddr(simAddress(c.out.to)) }

func (c *simConn) setDeadlines(f func()) error {
	c.mu.Lock()
	f()
	c.mu.Unlock()
	c.in.change(func() {})
	c.out.change(func() {})
	return nil
}

func (c *simConn) SetDeadline(t time.Time) error {
	return c.setDeadlines(func() { c.read, c.write = t, t })
}

func (c *simConn) SetReadDeadline(t time.Time) error {
	return c.setDeadlines(func() { c.read = t })
}

func (c *simConn) SetWriteDeadline(t time.Time) error {
	return c.setDeadlines(func() { c.write = t })
}
