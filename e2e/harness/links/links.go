//go:build e2e

// Package links puts a relay between nodes, which tests cut, slow down and reset.
package links

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// Network is a relay for each directed link between nodes: node i finds node j
// at link (i, j) and nowhere else. Its methods may be called from any goroutine.
type Network struct {
	T     *testing.T
	mu    sync.Mutex
	Links map[[2]int]*Link
}

func NewNetwork(t *testing.T) *Network { return &Network{T: t, Links: map[[2]int]*Link{}} }

// Addr is where from looks for to.
func (w *Network) Addr(from, to *harness.Node) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	k := [2]int{from.ID, to.ID}
	if w.Links[k] == nil {
		w.Links[k] = Start(w.T, to.RaftAddr())
	}
	return w.Links[k].Ln.Addr().String()
}

func (w *Network) Link(from, to int) *Link {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Links[[2]int{from, to}]
}

// OneWay holds back all that from sends to to, over connections that either of
// them made; undo passes it on.
func (w *Network) OneWay(from, to int) (undo func()) {
	a, b := w.Link(from, to), w.Link(to, from)
	a.change(func() { a.shut[0]++ })
	b.change(func() { b.shut[1]++ })
	return sync.OnceFunc(func() {
		a.change(func() { a.shut[0]-- })
		b.change(func() { b.shut[1]-- })
	})
}

// Swallow drops all that from sends to to, and tells neither. undo ends the connections
// that have lost bytes.
func (w *Network) Swallow(from, to int) (undo func()) {
	a, b := w.Link(from, to), w.Link(to, from)
	a.change(func() { a.swallow[0]++ })
	b.change(func() { b.swallow[1]++ })
	return sync.OnceFunc(func() {
		a.change(func() { a.swallow[0]-- })
		b.change(func() { b.swallow[1]-- })
	})
}

// Reset ends the connections between two nodes and refuses new ones.
func (w *Network) Reset(x, y int) (undo func()) {
	a, b := w.Link(x, y), w.Link(y, x)
	for _, l := range []*Link{a, b} {
		l.change(func() { l.refuse++ })
		l.CloseAll()
	}
	return sync.OnceFunc(func() {
		for _, l := range []*Link{a, b} {
			l.change(func() { l.refuse-- })
		}
	})
}

// Slow delays everything between two nodes.
func (w *Network) Slow(x, y int, by time.Duration) (undo func()) {
	a, b := w.Link(x, y), w.Link(y, x)
	for _, l := range []*Link{a, b} {
		l.change(func() { l.delay += by })
	}
	return sync.OnceFunc(func() {
		for _, l := range []*Link{a, b} {
			l.change(func() { l.delay -= by })
		}
	})
}

// Felt counts what the links held back, refused or delayed so far.
func (w *Network) Felt() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	var n int64
	for _, l := range w.Links {
		n += l.felt.Load()
	}
	return n
}

// Link forwards connections to one node. What is held back is not lost: TCP
// delivers it when the link is whole again, however old it is.
type Link struct {
	Ln     net.Listener
	target string
	wg     sync.WaitGroup
	felt   atomic.Int64
	oneWay atomic.Int64 // the distance, as a time.Duration

	mu      sync.Mutex
	shut    [2]int // how many faults hold back what goes to the target, and what comes from it
	swallow [2]int // how many drop it
	refuse  int    // how many faults refuse connections
	delay   time.Duration
	changed chan struct{} // closed and replaced at every change
	conns   map[net.Conn]struct{}
	closed  chan struct{}
}

func Start(t *testing.T, target string) *Link {
	t.Helper()
	return StartAt(t, harness.Loopback(harness.FreePort(t)), target)
}

// Felt is Network.Felt of one link.
func (l *Link) Felt() int64 { return l.felt.Load() }

// StartAt is Start with the address to listen on.
func StartAt(t *testing.T, addr, target string) *Link {
	t.Helper()
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	l := &Link{Ln: ln, target: target, changed: make(chan struct{}), conns: map[net.Conn]struct{}{}, closed: make(chan struct{})}
	l.wg.Go(l.accept)
	t.Cleanup(l.close)
	return l
}

func (l *Link) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *Link) accept() {
	for {
		c, err := l.Ln.Accept()
		if err != nil {
			return
		}
		l.mu.Lock()
		refused := l.refuse > 0
		l.mu.Unlock()
		if refused {
			l.felt.Add(1)
			_ = c.Close()
			continue
		}
		// A node that is down refuses; the one that asked is told the same.
		server, err := net.DialTimeout("tcp", l.target, time.Second)
		if err != nil {
			_ = c.(*net.TCPConn).SetLinger(0)
			_ = c.Close()
			continue
		}
		l.mu.Lock()
		l.conns[c], l.conns[server] = struct{}{}, struct{}{}
		l.mu.Unlock()
		l.wg.Go(func() { l.pump(0, server, c) })
		l.wg.Go(func() { l.pump(1, c, server) })
	}
}

// pump copies one direction until either side ends, then ends both.
func (l *Link) pump(dir int, to, from net.Conn) {
	defer l.drop(to, from)
	line := &line{link: l, to: to}
	defer line.end()
	b := make([]byte, chunkBytes)
	for {
		n, err := from.Read(b)
		if l.swallowed(dir, from) {
			return
		}
		if n > 0 {
			if !l.pass(dir) {
				return
			}
			if line.write(b[:n]) != nil {
				return
			}
		}
		if err != nil {
			if !errors.Is(err, io.EOF) {
				return
			}
			// The end of a stream is held back like the rest of it.
			l.pass(dir)
			return
		}
	}
}

// swallowed reports whether what was just read is dropped. If so it drops all that follows,
// the end of the stream too, and returns when the fault is over.
func (l *Link) swallowed(dir int, from net.Conn) (dropped bool) {
	for {
		l.mu.Lock()
		swallows, changed := l.swallow[dir] > 0, l.changed
		l.mu.Unlock()
		if !swallows {
			return dropped
		}
		if !dropped {
			dropped = true
			l.felt.Add(1)
			l.wg.Go(func() { _, _ = io.Copy(io.Discard, from) }) // until pump closes it
		}
		select {
		case <-changed:
		case <-l.closed:
			return true
		}
	}
}

// pass waits until bytes may go on; false: the link is gone.
func (l *Link) pass(dir int) bool {
	l.mu.Lock()
	delay := l.delay
	l.mu.Unlock()
	if delay > 0 {
		l.felt.Add(1)
		select {
		case <-time.After(delay):
		case <-l.closed:
			return false
		}
	}
	counted := false
	for {
		l.mu.Lock()
		shut, changed := l.shut[dir] > 0, l.changed
		l.mu.Unlock()
		if !shut {
			return true
		}
		if !counted {
			counted = true
			l.felt.Add(1)
		}
		select {
		case <-changed:
		case <-l.closed:
			return false
		}
	}
}

func (l *Link) drop(conns ...net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range conns {
		_ = c.Close()
		delete(l.conns, c)
	}
}

// CloseAll ends the connections of the moment.
func (l *Link) CloseAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		l.felt.Add(1)
		_ = c.Close()
	}
}

func (l *Link) close() {
	_ = l.Ln.Close()
	close(l.closed)
	l.CloseAll()
	l.wg.Wait()
}
