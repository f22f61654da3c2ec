package floating

import (
	"bufio"
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"time"
)

// Keeper and Helper exchange lines of JSON on a Unix socket.
const (
	// requestInterval is the longest time between two requests. The helper responds to each.
	requestInterval = 250 * time.Millisecond
	// responseTimeout is how long each side waits for the other. It equals the time that peers wait for the node's announcement.
	responseTimeout = 6 * requestInterval

	// maxConnections limits a list of connections, and maxLineBytes is large enough for such a list.
	maxConnections = 1 << 16
	maxLineBytes   = 16 << 20
)

// helperRequest tells the helper which addresses to hold.
type helperRequest struct {
	WantedAddrs []netip.Addr `json:"hold"`
	// TakeBackAddrs lists the node's own addresses that a stand-in holds. The helper takes them without a probe.
	TakeBackAddrs []netip.Addr `json:"take_back,omitempty"`
	// Occupants overwrites the helper's LastOccupant for these addresses. An empty value clears it.
	Occupants map[netip.Addr]string `json:"occupants,omitempty"`
	// StaleConns lists the connections that other machines had at addresses which this machine has just taken.
	StaleConns []connection `json:"wake,omitempty"`
}

// connection identifies a client's TCP connection to a floating address.
type connection struct {
	Server netip.AddrPort `json:"s"`
	Client netip.AddrPort `json:"c"`
}

// phase says whether this machine holds an address.
type phase string

const (
	free      phase = "free"
	held      phase = "held"
	releasing phase = "leaving" // the address stays for releaseDelay, so that the node can close its connections
)

// addressStatus is what the helper reports about one address.
type addressStatus struct {
	Phase     phase  `json:"phase"`
	LinkError string `json:"unusable,omitempty"` // why this machine cannot hold the address
	Occupant  string `json:"occupant,omitempty"` // the MAC address of another machine that keeps responding at the address
	// LastOccupant remains after the occupant stops responding, until this machine takes the address or a request overwrites it.
	LastOccupant  string `json:"last_occupant,omitempty"`
	HardwareAddrs string `json:"hardware_addrs,omitempty"` // this machine's MAC addresses

	foreignMAC string // set by the Keeper if the last occupant is not a known member
}

// helperStatus is the helper's response.
type helperStatus map[netip.Addr]addressStatus

// send writes a message with a short deadline, because the other process may be frozen.
func send(conn net.Conn, message any) error {
	conn.SetWriteDeadline(time.Now().Add(requestInterval))
	return json.NewEncoder(conn).Encode(message)
}

// receive forwards a connection's messages until the connection ends or a message is malformed.
func receive[T any](ctx context.Context, conn net.Conn, to chan<- T) {
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		var message T
		if json.Unmarshal(lines.Bytes(), &message) != nil {
			return
		}

		select {
		case to <- message:
		case <-ctx.Done():
			return
		}
	}
}
