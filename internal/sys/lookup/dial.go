package lookup

import (
	"cmp"
	"context"
	"net"
	"time"
)

// nextAfter is how long an address has for itself before the next is tried too, as in package net (RFC 6555).
const nextAfter = 300 * time.Millisecond

// TCP is the machine's network and resolver. Its connections send keep-alives after 15 s, the default of package net.
type TCP struct{}

// Listen binds a port.
func (TCP) Listen(ctx context.Context, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

// Dial implements Network.
func (TCP) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// LookupHost implements Resolver.
func (TCP) LookupHost(ctx context.Context, host string) ([]string, error) {
	found, err := net.DefaultResolver.LookupIPAddr(ctx, host) // LookupHost does not return when ctx is cancelled

	var addresses []string
	for _, a := range found {
		addresses = append(addresses, a.String())
	}
	return addresses, err
}

// dialAny returns the first connection to one of the addresses, or else the error of the first address.
func dialAny(ctx context.Context, network Network, addresses []string, port string) (net.Conn, error) {
	if len(addresses) == 1 {
		return network.Dial(ctx, net.JoinHostPort(addresses[0], port))
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var winner net.Conn
	errs := make([]error, len(addresses))
	ended := make(chan net.Conn)
	started := 0
	running := 0
	for {
		var next <-chan time.Time
		if winner == nil && started < len(addresses) {
			go func(i int) {
				var c net.Conn
				c, errs[i] = network.Dial(ctx, net.JoinHostPort(addresses[i], port))
				ended <- c
			}(started)
			started++
			running++
			next = time.After(nextAfter)
		}
		if running == 0 {
			break
		}

		select {
		case <-next:
		case c := <-ended:
			running--
			if c != nil && winner != nil {
				c.Close()
			} else if c != nil {
				winner = c
				cancel()
			}
		}
	}

	if winner == nil {
		return nil, cmp.Or(errs...)
	}
	return winner, nil
}
