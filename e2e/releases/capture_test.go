//go:build e2e

package releases

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/packet"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"lockstep/e2e/harness"
)

// requestCounts has the number of requests of each API.
type requestCounts map[string]int

func (c requestCounts) total() (n int) {
	for _, count := range c {
		n += count
	}
	return n
}

const (
	// idleAfter lets the producers finish their last records and transactions.
	idleAfter = 5 * time.Second
	idleFor   = 10 * time.Second

	clientIDPrefix = "ordinary."
)

// countIdleRequests makes the applications idle, and counts each client's requests. It captures the packets of the
// test's network namespace, because a relay would accept connections for a broker that is down.
func (f *fleet) countIdleRequests() map[part]requestCounts {
	f.idle()
	defer f.resume()
	harness.Pause(f.t.Context(), idleAfter)

	loopback, err := net.InterfaceByName("lo")
	check(f.t, err)
	conn, err := packet.Listen(loopback, packet.Datagram, unix.ETH_P_IP, nil)
	check(f.t, err)
	defer conn.Close()
	check(f.t, conn.SetReadDeadline(time.Now().Add(idleFor)))

	clients := map[string]part{}
	counts := map[part]requestCounts{}
	for _, a := range f.apps {
		for _, role := range a.roles() {
			clients[clientIDPrefix+a.name()+"."+role] = a.part(role)
			counts[a.part(role)] = requestCounts{}
		}
	}
	buffer := make([]byte, 1<<16)
	for {
		n, _, err := conn.ReadFrom(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			stats, err := conn.Stats()
			check(f.t, err)
			if stats.Drops > stats.Packets/4 {
				f.t.Errorf("the capture has lost %d of %d packets, so its counts are too low", stats.Drops, stats.Packets)
			}
			return counts
		}
		check(f.t, err)
		forEachRequest(segmentTo(f.addrs, buffer[:n]), func(clientID, api string) {
			if p, known := clients[clientID]; known {
				counts[p][api]++
			}
		})
	}
}

// segmentTo returns the TCP segment of an IPv4 packet, if it goes to one of the addresses. What a node sends to its
// broker has the client's id too, and must not be counted.
func segmentTo(addrs []string, ip []byte) []byte {
	const protocolAt, portAt = 9, 2
	if ip[protocolAt] != unix.IPPROTO_TCP {
		return nil
	}
	segment := ip[4*(ip[0]&0x0f):]
	if !slices.Contains(addrs, harness.Loopback(int(binary.BigEndian.Uint16(segment[portAt:])))) {
		return nil
	}
	return segment
}

// forEachRequest finds the headers of requests by their client ids, so it needs no state of the connection.
func forEachRequest(segment []byte, found func(clientID, api string)) {
	// The id follows the API key, the version, the correlation id and its own length.
	const keyBefore, lengthBefore = 10, 2
	for at := keyBefore; ; at++ {
		i := bytes.Index(segment[min(at, len(segment)):], []byte(clientIDPrefix))
		if i < 0 {
			return
		}
		at += i
		end := at + int(binary.BigEndian.Uint16(segment[at-lengthBefore:]))
		if end <= len(segment) {
			found(string(segment[at:end]), kmsg.NameForKey(int16(binary.BigEndian.Uint16(segment[at-keyBefore:]))))
		}
	}
}
