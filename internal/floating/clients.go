package floating

import (
	"crypto/rand"
	"net"
	"net/netip"
	"sync"

	"lockstep/configs"
	"lockstep/internal/sys/watch"
)

// clients knows the connections at floating addresses: this node's, and the last that it has heard of each peer's.
type clients struct {
	floating map[netip.Addr]bool
	opened   watch.Index // the number of the last change that opened a connection

	mu      sync.Mutex
	own     map[*clientConn]struct{}
	closing map[netip.Addr]bool
	version listVersion // of own
	recent  []change    // the last changes up to version
	ofPeers map[int32]connectionCounts
}

func newClients(all []configs.FloatingAddress) *clients {
	c := &clients{floating: make(map[netip.Addr]bool), version: listVersion{Process: rand.Text()}, own: make(map[*clientConn]struct{}),
		closing: make(map[netip.Addr]bool), ofPeers: make(map[int32]connectionCounts)}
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
	c.note(change{connection: conn.ends})
	return true
}

func (c *clients) remove(conn *clientConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.own[conn]; known {
		delete(c.own, conn)
		c.note(change{connection: conn.ends, Closed: true})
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
