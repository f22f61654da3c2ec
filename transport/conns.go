package transport

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// noNode is the node of a connection before its handshake.
const noNode int32 = -1

// conn is an open internode connection. Any goroutine may call Close, which ends reads and
// writes.
type conn struct {
	net.Conn          // raw, or TLS over it; does not change after the handshake
	raw      net.Conn // the TCP connection; closing it never waits for the peer
	reg      *registry
	once     sync.Once
	closed   atomic.Bool
	opened   time.Time
	valid    validity // set by the handshake; others read it once welcomed is set

	// guarded by reg.mu
	node        int32
	kind        streamKind
	group       uint32
	incoming    bool
	established bool // the handshake has succeeded
}

// Close closes the TCP connection without TLS's close message, which could block on a dead
// peer.
func (c *conn) Close() error {
	var err error
	c.once.Do(func() {
		c.closed.Store(true)
		c.reg.remove(c)
		err = c.raw.Close()
	})
	return err
}

// registry holds every open connection, so that Close, DisableRaft and DropPeer can close them.
type registry struct {
	mu           sync.Mutex
	conns        map[*conn]struct{}
	closed       bool
	raftDisabled bool // by DisableRaft
}

// add registers a connection. If the transport is closed, it closes the connection and returns
// false.
func (r *registry) add(raw net.Conn, incoming bool) (*conn, bool) {
	c := &conn{Conn: raw, raw: raw, reg: r, opened: time.Now(), node: noNode, incoming: incoming}
	r.mu.Lock()
	if !r.closed {
		r.conns[c] = struct{}{}
		r.mu.Unlock()
		return c, true
	}
	r.mu.Unlock()
	_ = raw.Close()
	return nil, false
}

// claim records a connection's peer and kind. Call it before Gate.Admit, so that a concurrent DropPeer or DisableRaft either
// closes the connection, or makes the later checks refuse it.
func (r *registry) claim(c *conn, node int32, kind streamKind, group uint32) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return ErrClosed
	}
	if r.raftDisabled && kind == kindRaft {
		return ErrRaftDisabled
	}
	c.node = node
	c.kind = kind
	c.group = group
	return nil
}

func (r *registry) remove(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c)
}

// closeWhere closes the connections that match and returns their number. match runs under the
// lock.
func (r *registry) closeWhere(match func(*conn) bool) int {
	r.mu.Lock()
	var found []*conn
	for c := range r.conns {
		if match(c) {
			found = append(found, c)
		}
	}
	r.mu.Unlock()
	for _, c := range found {
		_ = c.Close()
	}
	return len(found)
}

// handshakes counts the incoming connections whose peer is not known yet, and returns the oldest.
func (r *registry) handshakes() (oldest *conn, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.conns {
		if !c.incoming || c.node != noNode {
			continue
		}
		n++
		if oldest == nil || c.opened.Before(oldest.opened) {
			oldest = c
		}
	}
	return oldest, n
}

// nodes returns the peers that have a connection for calls. Raft streams do not count, because nothing reads an idle one, so it
// stays open after its peer has died.
func (r *registry) nodes() (nodes []int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.conns {
		if c.kind == kindCalls && !slices.Contains(nodes, c.node) {
			nodes = append(nodes, c.node)
		}
	}
	return nodes
}

// closeAll closes every connection and refuses later ones.
func (r *registry) closeAll() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.closeWhere(func(*conn) bool { return true })
}

// disableRaft closes every Raft stream and refuses later ones.
func (r *registry) disableRaft() int {
	r.mu.Lock()
	r.raftDisabled = true
	r.mu.Unlock()
	return r.closeWhere(func(c *conn) bool { return c.kind == kindRaft })
}

func (r *registry) isRaftDisabled() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.raftDisabled
}
