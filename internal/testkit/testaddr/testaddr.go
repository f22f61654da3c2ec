// Package testaddr gives tests addresses on which no other process listens.
package testaddr

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
)

// Linux gives higher ports (32768 and up) to outgoing connections and for port 0. So a
// free port in this range stays free while its owner is down.
const portsFrom, portsTo = 12_000, 32_000

// drawn counts the hosts that New has returned.
var drawn atomic.Uint32

// Host is a loopback address that no other test uses, in this process or a concurrent
// one. Any goroutine may use it.
type Host struct {
	ip string

	mu    sync.Mutex
	given map[int]bool // ports that were returned
}

// New returns a new host. After 254 calls in a process, hosts repeat.
func New() *Host {
	pid := os.Getpid()
	return &Host{ip: fmt.Sprintf("127.%d.%d.%d", 1+pid>>8&0x7f, pid&0xff, 1+(drawn.Add(1)-1)%254), given: make(map[int]bool)}
}

// local is 127.0.0.1, shared by the whole process.
var local = &Host{ip: "127.0.0.1", given: make(map[int]bool)}

// Local returns 127.0.0.1, for programs that cannot use another host. Other processes use
// it too.
func Local() *Host { return local }

// Free returns the host:port of an address that is free and was not returned before. If
// there is none, the test fails.
func (h *Host) Free(t testing.TB) string {
	t.Helper()
	return h.addr(h.FreePort(t))
}

func (h *Host) addr(port int) string { return net.JoinHostPort(h.ip, strconv.Itoa(port)) }

// FreePort is Free, but returns only the port.
func (h *Host) FreePort(t testing.TB) int {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	for range 1000 {
		port := portsFrom + rand.IntN(portsTo-portsFrom)
		if h.given[port] {
			continue
		}
		ln, err := net.Listen("tcp", h.addr(port))
		if err != nil {
			continue
		}
		if err := ln.Close(); err != nil {
			t.Fatal(err)
		}
		h.given[port] = true
		return port
	}
	t.Fatalf("no free port on %s", h.ip)
	return 0
}
