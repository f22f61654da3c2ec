package transport

import (
	"context"
	"net"
	"time"

	"lockstep/internal/sys/lookup"
)

// Network makes the connections between nodes. Tests have one in memory. If it is also a lookup.Resolver, Dial
// gets the addresses that it has returned for a name.
type Network interface {
	Listen(ctx context.Context, address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// dialTimeout bounds the TCP connection, and the wait for the first lookup of a name.
const dialTimeout = 2 * time.Second

// keepAlive detects a peer that vanished without closing its connections within about 11 s.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}

type tcp struct{ lookup.TCP }

// Listen implements Network.
func (tcp) Listen(ctx context.Context, address string) (net.Listener, error) {
	return (&net.ListenConfig{KeepAliveConfig: keepAlive}).Listen(ctx, "tcp", address)
}

// Dial implements Network.
func (tcp) Dial(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{KeepAliveConfig: keepAlive}).DialContext(ctx, "tcp", address)
}

// connect opens a connection without a handshake.
func (t *Transport) connect(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return t.dialer.Dial(ctx, address)
}

// connectedAddresses returns the addresses of the peers that have a connection for calls. Other peers need no background lookup,
// because they have left the cluster or each dial looks them up.
func (t *Transport) connectedAddresses() (addresses []string) {
	for _, node := range t.reg.nodes() {
		if address, err := t.peerAddr(node); err == nil {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// Lookups reports on the lookups of the peers' names.
func (t *Transport) Lookups() *lookup.Dialer { return t.dialer }
