package floating

import (
	"context"
	"crypto/rand"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"lockstep/configs"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// connTracker tracks this node's client connections at floating addresses, and keeps the last known list of each peer.
type connTracker struct {
	isFloating  map[netip.Addr]bool
	lastOpening watch.Index // the version.ChangeCount at which a connection was last opened

	mu        sync.Mutex
	conns     map[*trackedConn]struct{}
	isClosing map[netip.Addr]bool
	version   listVersion // the version of conns
	history   []change    // the latest changes, ending at version
	peerLists map[int32]connectionCounts
}

func newConnTracker(all []configs.FloatingAddress) *connTracker {
	c := &connTracker{isFloating: make(map[netip.Addr]bool), version: listVersion{Process: rand.Text()},
		conns: make(map[*trackedConn]struct{}), isClosing: make(map[netip.Addr]bool), peerLists: make(map[int32]connectionCounts)}
	for _, a := range all {
		c.isFloating[a.Address] = true
	}
	return c
}

// TrackConnections wraps a listener. Its connections at floating addresses are listed for the peers, and closed on a release.
func (k *Keeper) TrackConnections(ln net.Listener) net.Listener { return trackedListener{ln, k.conns} }

type trackedListener struct {
	net.Listener
	tracker *connTracker
}

// Accept implements net.Listener.
func (l trackedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}

		endpoints := connection{addrPort(conn.LocalAddr()), addrPort(conn.RemoteAddr())}
		if !l.tracker.isFloating[endpoints.Server.Addr()] {
			return conn, nil
		}
		if tracked := (&trackedConn{conn, endpoints, l.tracker}); l.tracker.add(tracked) {
			return tracked, nil
		}
		conn.Close()
	}
}

// addrPort converts a TCP address, and returns zero for any other. It unmaps the ::ffff:a.b.c.d that dual-stack sockets report.
func addrPort(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	at := tcp.AddrPort()
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}

type trackedConn struct {
	net.Conn
	endpoints connection
	tracker   *connTracker
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.tracker.remove(c)
	return c.Conn.Close()
}

// add starts to track a connection. It returns false if the connection's address is being released.
func (c *connTracker) add(conn *trackedConn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosing[conn.endpoints.Server.Addr()] {
		return false
	}

	c.conns[conn] = struct{}{}
	c.recordChange(change{connection: conn.endpoints})
	return true
}

func (c *connTracker) remove(conn *trackedConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.conns[conn]; known {
		delete(c.conns, conn)
		c.recordChange(change{connection: conn.endpoints, Closed: true})
	}
}

// closeReleased closes the connections at addresses that are being released, and refuses new ones there until a later call finds that the
// release is over. The clients would otherwise wait on dead connections when the address has moved.
func (c *connTracker) closeReleased(isReleasing func(netip.Addr) bool) {
	var toClose []*trackedConn
	c.mu.Lock()
	for addr := range c.isFloating {
		wasClosing := c.isClosing[addr]
		c.isClosing[addr] = isReleasing(addr)
		if wasClosing || !c.isClosing[addr] {
			continue
		}

		for conn := range c.conns {
			if conn.endpoints.Server.Addr() == addr {
				toClose = append(toClose, conn)
			}
		}
	}
	c.mu.Unlock()

	for _, conn := range toClose {
		_ = conn.Close() // the server may have closed it meanwhile
	}
}

// Each node keeps a copy of its peers' lists of connections, so that it can reset them when it takes over a dead peer's address.

const (
	// pollTimeout is how long a node waits for a new connection before it responds to a peer's poll.
	pollTimeout = 5 * time.Second
	// pollPause is the time between a response and the peer's next poll.
	pollPause = 50 * time.Millisecond
	// minKeptChanges is how many changes a node keeps at least. A peer that is further behind may get the whole list.
	minKeptChanges = 4096
)

// listVersion is the request of transport.MethodFloatingClients.
type listVersion struct {
	Process     string `json:"process"`
	ChangeCount uint64 `json:"changes"`
}

// listUpdate is the response of transport.MethodFloatingClients.
type listUpdate struct {
	Version listVersion `json:"version"`
	Full    bool        `json:"whole,omitempty"` // Changes is the whole list, and replaces the peer's copy
	Changes []change    `json:"changes,omitempty"`
}

type change struct {
	connection
	Closed bool `json:"closed,omitempty"`
}

// connectionCounts is a peer's list. It needs counts, because a client may reuse a port before the node closes the old connection.
type connectionCounts map[connection]int

func (counts connectionCounts) apply(c change) {
	switch {
	case c.Closed && counts[c.connection] > 1:
		counts[c.connection]--
	case c.Closed:
		delete(counts, c.connection)
	case len(counts) < maxConnections:
		counts[c.connection]++
	}
}

// recordChange requires c.mu. A closed connection does not end the peers' polls early, because a needless reset of it does no harm.
func (c *connTracker) recordChange(next change) {
	if len(c.history) == 2*minKeptChanges {
		c.history = slices.Delete(c.history, 0, minKeptChanges)
	}
	c.history = append(c.history, next)
	c.version.ChangeCount++

	if !next.Closed {
		c.lastOpening.Set(c.version.ChangeCount)
	}
}

var floatingClientsCall = peercall.NewMethod[listVersion, listUpdate](transport.MethodFloatingClients, "a request for connections")

// serveList serves floatingClientsCall.
func (c *connTracker) serveList(ctx context.Context, peerVersion listVersion) (listUpdate, error) {
	if peerVersion.Process == c.version.Process { // Process never changes, so this needs no lock
		wait, cancel := context.WithTimeout(ctx, pollTimeout)
		defer cancel()
		_, _ = c.lastOpening.Wait(wait, peerVersion.ChangeCount+1) // after a timeout, the peer still learns of closed connections
	}
	return c.changesSince(peerVersion), ctx.Err()
}

func (c *connTracker) changesSince(peerVersion listVersion) listUpdate {
	c.mu.Lock()
	defer c.mu.Unlock()
	behind := c.version.ChangeCount - peerVersion.ChangeCount
	if peerVersion.Process == c.version.Process && behind <= uint64(len(c.history)) {
		return listUpdate{Version: c.version, Changes: slices.Clone(c.history[len(c.history)-int(behind):])}
	}

	full := listUpdate{Version: c.version, Full: true}
	for conn := range c.conns {
		if len(full.Changes) < maxConnections {
			full.Changes = append(full.Changes, change{connection: conn.endpoints})
		}
	}
	return full
}

// pollPeer keeps the copy of a peer's list up to date until ctx ends.
func (c *connTracker) pollPeer(ctx context.Context, peers peercall.Caller, peer int32) {
	var peerVersion listVersion
	for {
		call, cancel := context.WithTimeout(ctx, pollTimeout+responseTimeout)
		u, err := floatingClientsCall.Ask(call, peers, peer, peerVersion)
		cancel()

		pause := requestInterval
		if err == nil {
			c.applyUpdate(peer, u)
			peerVersion = u.Version
			pause = pollPause
		}
		if !watch.Pause(ctx, pause) {
			return
		}
	}
}

func (c *connTracker) applyUpdate(peer int32, u listUpdate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if u.Full || c.peerLists[peer] == nil {
		c.peerLists[peer] = make(connectionCounts)
	}

	for _, next := range u.Changes {
		c.peerLists[peer].apply(next)
	}
}

// peerConnections returns the peers' last known connections at an address.
func (c *connTracker) peerConnections(addr netip.Addr) (all []connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, list := range c.peerLists {
		for conn := range list {
			if conn.Server.Addr() == addr {
				all = append(all, conn)
			}
		}
	}
	return all
}
