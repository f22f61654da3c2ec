//go:build e2e

package harness

import (
	"net"
	"runtime"
	"testing"
)

// Two runs on one machine must not get the same port, also while its owner is down.
func TestFreePortStaysReserved(t *testing.T) {
	port := FreePort(t)
	runtime.GC() // it closes sockets that nothing keeps
	ln, err := net.Listen("tcp", Loopback(port))
	if err != nil {
		t.Fatalf("its owner cannot listen: %v", err)
	}
	ln.Close()
	if c, err := net.ListenPacket("udp", Loopback(port)); err == nil {
		c.Close()
		t.Errorf("another process could reserve port %d", port)
	}
	if ReservePort(port) {
		t.Errorf("port %d is reserved twice", port)
	}
}
