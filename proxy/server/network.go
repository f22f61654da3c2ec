package server

import (
	"context"
	"net"
)

// network abstracts a listener's sockets to clients and to the broker. Timeout tests use an in-memory one.
type network interface {
	Listen(ctx context.Context, address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// UseNetwork replaces TCP, for tests in simulated time.
func (l *Listener) UseNetwork(on network) { l.network = on }

// on returns the listener's network.
func (l Listener) on() network {
	if l.network == nil {
		return tcp{}
	}
	return l.network
}

type tcp struct{}

// Listen implements network.
func (tcp) Listen(ctx context.Context, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

// Dial implements network.
func (tcp) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}
