package floating

import (
	"context"
	"crypto/rand"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"lockstep/configs"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

const (
	// listWait is how long a node waits for a change before it tells a peer that there is none.
	listWait = 5 * time.Second
	// A peer asks again after listPause, or after pausePerConnection for each one of a long list.
	listPause          = 50 * time.Millisecond
	pausePerConnection = 250 * time.Microsecond
)

// clients knows the connections at floating addresses: this node's, and the last that it has heard of each peer's.
type clients struct {
	floating map[netip.Addr]bool
	process  string
	changes  watch.Index

	mu      sync.Mutex
	own     map[*clientConn]struct{}
	closing map[netip.Addr]bool
	ofPeers map[int32][]connection
}

func newClients(all []configs.FloatingAddress) *clients {
	c := &clients{floating: make(map[netip.Addr]bool), process: rand.Text(), own: make(map[*clientConn]struct{}),
		closing: make(map[netip.Addr]bool), ofPeers: make(map[int32][]connection)}
	for _, a := range all {
		c.floating[a.Address] = true
	}
	return c
}

// Track returns a listener whose connections at floating addresses are known to the other nodes, and end when their address leaves.
func (k *Keeper) Track(ln net.Listener) net.Listener { return trackedListener{ln, k.clients} }

type trackedListener struct {
	net.Listener
	clients *clients
}

// Accept implements net.Listener.
func (l trackedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}

		ends := connection{addrPort(conn.LocalAddr()), addrPort(conn.RemoteAddr())}
		if !l.clients.floating[ends.Server.Addr()] {
			return conn, nil
		}
		if tracked := (&clientConn{conn, ends, l.clients}); l.clients.add(tracked) {
			return tracked, nil
		}
		conn.Close()
	}
}

// addrPort is zero unless the address is of TCP. A socket for both families reports IPv4 as ::ffff:a.b.c.d.
func addrPort(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	at := tcp.AddrPort()
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}

type clientConn struct {
	net.Conn
	ends    connection
	clients *clients
}

// Close implements net.Conn.
func (c *clientConn) Close() error {
	c.clients.remove(c)
	return c.Conn.Close()
}

// add reports false if the connection's address is leaving.
func (c *clients) add(conn *clientConn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing[conn.ends.Server.Addr()] {
		return false
	}

	c.own[conn] = struct{}{}
	c.changes.Set(c.changes.Get() + 1)
	return true
}

func (c *clients) remove(conn *clientConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.own[conn]; known {
		delete(c.own, conn)
		c.changes.Set(c.changes.Get() + 1)
	}
}

// closeAt closes the connections at the addresses that leave, and refuses new ones there until the next call. Their clients would
// otherwise meet a second silence.
func (c *clients) closeAt(leaves func(netip.Addr) bool) {
	var ending []*clientConn
	c.mu.Lock()
	for addr := range c.floating {
		was := c.closing[addr]
		c.closing[addr] = leaves(addr)
		if was || !c.closing[addr] {
			continue
		}

		for conn := range c.own {
			if conn.ends.Server.Addr() == addr {
				ending = append(ending, conn)
			}
		}
	}
	c.mu.Unlock()

	for _, conn := range ending {
		_ = conn.Close() // the server may have closed it meanwhile
	}
}

// elsewhere returns the connections that the peers last had at an address.
func (c *clients) elsewhere(addr netip.Addr) (all []connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, list := range c.ofPeers {
		for _, conn := range list {
			if conn.Server.Addr() == addr {
				all = append(all, conn)
			}
		}
	}
	return all
}

// connectionList is the request and the response of transport.MethodFloatingClients. A response with the request's version
// has no connections.
type connectionList struct {
	Version     string       `json:"version"`
	Connections []connection `json:"connections,omitempty"`
}

func (c *clients) version(changes uint64) string { return c.process + strconv.FormatUint(changes, 10) }

// list serves transport.MethodFloatingClients.
func (c *clients) list(ctx context.Context, known connectionList) (connectionList, error) {
	if changes, changed := c.changes.Changed(); c.version(changes) == known.Version {
		select {
		case <-changed:
		case <-time.After(listWait):
			return connectionList{Version: known.Version}, nil
		case <-ctx.Done():
			return connectionList{}, ctx.Err()
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	now := connectionList{Version: c.version(c.changes.Get())}
	for conn := range c.own {
		if len(now.Connections) < maxConnections {
			now.Connections = append(now.Connections, conn.ends)
		}
	}
	return now, nil
}

// follow keeps a peer's connections until ctx ends. They are needed when it no longer responds.
func (c *clients) follow(ctx context.Context, peers peercall.Caller, peer int32) {
	for known := (connectionList{}); ; {
		call, cancel := context.WithTimeout(ctx, listWait+patience)
		now, err := peercall.Ask[connectionList](call, peers, peer, transport.MethodFloatingClients, known)
		cancel()

		pause := orderEvery
		if err == nil {
			pause = max(listPause, time.Duration(len(now.Connections))*pausePerConnection)
		}
		if err == nil && now.Version != known.Version {
			known.Version = now.Version
			c.mu.Lock()
			c.ofPeers[peer] = now.Connections
			c.mu.Unlock()
		}

		if !watch.Pause(ctx, pause) {
			return
		}
	}
}
