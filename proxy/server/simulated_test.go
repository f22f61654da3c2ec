package server

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lockstep/internal/testkit/simnet"
)

// simulate runs a test of a timeout in simulated time, of which a stall of the machine takes none.
func simulate(t *testing.T, test func(*testing.T, network)) {
	synctest.Test(t, func(t *testing.T) { test(t, &inMemory{Host: simnet.New(1).Host(1)}) })
}

// inMemory is a network on which every listener gets a new port.
type inMemory struct {
	simnet.Host
	ports atomic.Int32
}

func (m *inMemory) Listen(ctx context.Context, _ string) (net.Listener, error) {
	return m.Host.Listen(ctx, fmt.Sprint("127.0.0.1:", m.ports.Add(1)))
}

// socketChunk is how much a connection of partialWrites takes at once.
const socketChunk = 20 << 10

// partialWrites is a network on which a server's write can time out after a part of its bytes, as on a socket. Package simnet
// takes all of a write or nothing.
type partialWrites struct{ network }

func (p partialWrites) Listen(ctx context.Context, addr string) (net.Listener, error) {
	ln, err := p.network.Listen(ctx, addr)
	return chunkingListener{ln}, err
}

type chunkingListener struct{ net.Listener }

func (l chunkingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return chunkingConn{c}, err
}

type chunkingConn struct{ net.Conn }

func (c chunkingConn) Write(b []byte) (written int, err error) {
	for chunk := range slices.Chunk(b, socketChunk) {
		n, err := c.Conn.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// endpoint is an address and the network that has it.
type endpoint struct {
	on   network
	addr string
}

func (e endpoint) dial() (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return e.on.Dial(ctx, e.addr)
}
