package server

import (
	"context"
	"fmt"
	"net"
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
