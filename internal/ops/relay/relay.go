// Package relay is a TCP proxy that runs in a broker's container, and forwards the broker's old ports to the node. So the
// container's name, localhost inside it and its health check all reach the cluster. Clients use it only to bootstrap: the nodes
// advertise their own addresses. Mirror does the reverse for the container's other ports.
package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
)

const (
	dialTimeout = 5 * time.Second
	pause       = 100 * time.Millisecond
)

// Relay holds the listening sockets.
type Relay struct {
	node      string
	listeners []net.Listener
}

// Listen binds addrs, each of which is forwarded to the same port on the host node. It first waits until the broker and the node
// listen, because health checks take an open port to mean that clients may start. It leaves the broker's own address unbound,
// because some brokers cannot change their port.
func Listen(ctx context.Context, addrs []string, node, broker string) (*Relay, error) {
	var ofNode []string
	for _, addr := range addrs {
		_, port, _ := net.SplitHostPort(addr) // a malformed address is never reached
		ofNode = append(ofNode, net.JoinHostPort(node, port))
	}
	if !awaitAny(ctx, broker) || !awaitAny(ctx, ofNode...) {
		return nil, ctx.Err()
	}

	r := &Relay{node: node}
	for _, addr := range addrs {
		parts, err := beside(ctx, addr, broker)
		for _, part := range parts {
			var l net.Listener
			if l, err = new(net.ListenConfig).Listen(ctx, "tcp", part); err != nil {
				break
			}
			r.listeners = append(r.listeners, l)
		}
		if err != nil {
			r.close()
			return nil, fmt.Errorf("listen at %s: %w", addr, err)
		}
	}
	return r, nil
}

// awaitAny waits until one of the addresses takes a connection. It returns false if ctx ends first.
func awaitAny(ctx context.Context, addrs ...string) bool {
	for {
		for _, addr := range addrs {
			if c, err := dial(ctx, addr); err == nil {
				_ = c.Close() // nothing was sent
				return true
			}
		}
		if !watch.Pause(ctx, pause) {
			return false
		}
	}
}

func dial(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
}

// beside returns addr or, if it is a wildcard on the broker's port, every local address except the broker's.
func beside(ctx context.Context, addr, broker string) (parts []string, _ error) {
	host, port, err := net.SplitHostPort(addr)
	brokerHost, brokerPort, _ := net.SplitHostPort(broker) // it was dialled
	if err != nil || host != "" || port != brokerPort {
		return []string{addr}, nil // Listen reports a malformed address
	}
	taken, err := net.DefaultResolver.LookupIP(ctx, "ip", brokerHost)
	if err != nil {
		return nil, err
	}
	own, err := net.InterfaceAddrs()
	for _, a := range own {
		if n, ok := a.(*net.IPNet); ok && !n.IP.IsLinkLocalUnicast() && !slices.ContainsFunc(taken, n.IP.Equal) {
			parts = append(parts, net.JoinHostPort(n.IP.String(), port))
		}
	}
	return parts, err
}

func (r *Relay) close() {
	for _, l := range r.listeners {
		_ = l.Close() // nothing is buffered
	}
}

// Serve passes connections on until ctx ends, and then closes all.
func (r *Relay) Serve(ctx context.Context) {
	var all sync.WaitGroup
	for _, l := range r.listeners {
		all.Go(func() { accept(ctx, l, func(client net.Conn) { pass(ctx, client, r.node) }) })
	}
	<-ctx.Done()
	r.close()
	all.Wait()
}

// accept serves a listener until it is closed and its connections have ended.
func accept(ctx context.Context, l net.Listener, serve func(net.Conn)) {
	var all sync.WaitGroup
	defer all.Wait()

	for {
		switch client, err := l.Accept(); {
		case err == nil:
			all.Go(func() { serve(client) })
		case errors.Is(err, net.ErrClosed):
			return
		default: // out of files
			watch.Pause(ctx, pause)
		}
	}
}

// pass proxies one connection to the same port of host. If that is unreachable it closes the connection, and the client retries.
func pass(ctx context.Context, client net.Conn, host string) {
	defer client.Close()
	at, _ := client.LocalAddr().(*net.TCPAddr) // all listeners are TCP
	node, err := dial(ctx, net.JoinHostPort(host, strconv.Itoa(at.Port)))
	if err != nil {
		return
	}
	defer node.Close()
	defer context.AfterFunc(ctx, func() { _ = node.Close() })()
	var up sync.WaitGroup
	up.Go(func() {
		_, _ = io.Copy(node, client) // the node sees the end, whatever its cause
		if tcp, ok := node.(*net.TCPConn); ok {
			_ = tcp.CloseWrite() // responses may still come
		}
	})
	_, _ = io.Copy(client, node) // any error ends the client's connection too
	_ = client.Close()
	_ = node.Close()
	up.Wait()
}
