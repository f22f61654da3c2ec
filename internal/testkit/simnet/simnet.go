// Package simnet is a network in memory for tests in simulated time. A goroutine that waits for it
// is durably blocked in the sense of testing/synctest, which one that waits for a socket is not.
package simnet

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Network is the network between simulated machines. Connections are in memory, and each has its
// own delays. So data on two connections may overtake each other.
type Network struct {
	delaysEnded atomic.Bool

	mu        sync.Mutex // guards what follows
	rnd       *rand.Rand
	listeners map[string]*listener
	cuts      map[[2]int32]int // number of faults that cut a link, by from and to
	lengths   map[[2]int32]time.Duration
	lookups   Lookups
	intercept func(from, to int32) (there, back Relay)
	changed   chan struct{} // closed when a cut begins or ends
}

// New returns a network whose delays a seed decides. Call it in the bubble that uses the network.
func New(seed uint64) *Network {
	return &Network{rnd: rand.New(rand.NewPCG(seed, 2)), listeners: make(map[string]*listener), cuts: make(map[[2]int32]int),
		lengths: make(map[[2]int32]time.Duration), changed: make(chan struct{})}
}

// Address is the usual address of a node.
func Address(id int32) string { return fmt.Sprintf("node-%d:7400", id) }

// Cut interrupts a link, or with -1 ends an interruption. Data that was sent meanwhile is
// delivered then.
func (n *Network) Cut(from, to int32, by int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[[2]int32{from, to}] += by
	close(n.changed)
	n.changed = make(chan struct{})
}

// open reports whether a link delivers. The channel is closed when that may change.
func (n *Network) open(from, to int32) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cuts[[2]int32{from, to}] == 0, n.changed
}

// SetLength adds a delay to all that is sent between two machines, in each direction.
func (n *Network) SetLength(a, b int32, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lengths[[2]int32{a, b}], n.lengths[[2]int32{b, a}] = delay, delay
}

// latency returns the delay of one piece of data.
func (n *Network) latency(from, to int32) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lengths[[2]int32{from, to}] + time.Duration(50+n.rnd.IntN(300))*time.Microsecond
}

// Host is the network of one machine. It implements transport.Network.
type Host struct {
	n    *Network
	self int32
}

// Host returns the network as the machine with that id uses it.
func (n *Network) Host(id int32) Host { return Host{n, id} }

// Listen accepts connections to an address, which may be any string.
func (h Host) Listen(_ context.Context, address string) (net.Listener, error) {
	l := &listener{host: h, address: address, waiting: make(chan net.Conn), gone: make(chan struct{})}
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	if h.n.listeners[address] != nil {
		return nil, syscall.EADDRINUSE
	}
	h.n.listeners[address] = l
	return l, nil
}

// Dial connects to an address. It waits up to 2 s for a link that is cut.
func (h Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for {
		h.n.mu.Lock()
		l := h.n.listeners[address]
		h.n.mu.Unlock()
		if l == nil {
			return nil, syscall.ECONNREFUSED
		}
		there, changed := h.n.open(h.self, l.host.self)
		back, _ := h.n.open(l.host.self, h.self)
		if !there || !back {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		ours, theirs := newConns(h.n, h.self, l.host.self)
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

type listener struct {
	host    Host
	address string
	waiting chan net.Conn
	gone    chan struct{}
	once    sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.waiting:
		return c, nil
	case <-l.gone:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		close(l.gone)
		l.host.n.mu.Lock()
		defer l.host.n.mu.Unlock()
		delete(l.host.n.listeners, l.address)
	})
	return nil
}

func (l *listener) Addr() net.Addr { return addr(l.address) }

type addr string

func (addr) Network() string  { return "sim" }
func (a addr) String() string { return string(a) }
