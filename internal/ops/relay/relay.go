// Package relay is a TCP proxy that runs in a broker's container, and forwards the broker's old ports to the node. So the
// container's name, localhost inside it and its health check all reach the cluster. Clients use it only to bootstrap: the nodes
// advertise their own addresses.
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

// Listen binds addrs, each of which is forwarded to the same port on the host node. It first waits until the broker listens,
// because health checks take an open port to mean that the broker is up. It leaves the broker's own address unbound, because some
// brokers cannot change their port.
func Listen(ctx context.Context, addrs []string, node, broker string) (*Relay, error) {
	for {
		if c, err := dial(ctx, broker); err == nil {
			_ = c.Close() // nothing was sent
			break
		}
		if !watch.Pause(ctx, pause) {
			return nil, ctx.Err()
		}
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
		all.Go(func() {
			for {
				switch client, err := l.Accept(); {
				case err == nil:
					all.Go(func() { r.pass(ctx, client) })
				case errors.Is(err, net.ErrClosed):
					return
				default: // out of files
					watch.Pause(ctx, pause)
				}
			}
		})
	}
	<-ctx.Done()
	r.close()
	all.Wait()
}

// pass proxies one connection. If the node is unreachable it closes the connection, and the Kafka client retries.
func (r *Relay) pass(ctx context.Context, client net.Conn) {
	defer client.Close()
	at, _ := client.LocalAddr().(*net.TCPAddr) // all listeners are TCP
	node, err := dial(ctx, net.JoinHostPort(r.node, strconv.Itoa(at.Port)))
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
	_, _ = client.Close(), node.Close()
	up.Wait()
}
