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
	// orderEvery is the longest time between two orders. The helper responds to each.
	orderEvery = 250 * time.Millisecond
	// patience is how long either waits for the other. The node's peers wait as long for its announcement.
	patience = 6 * orderEvery

	// maxConnections bounds a list of connections, and maxLine has room for it.
	maxConnections = 1 << 16
	maxLine        = 16 << 20
)

// order is what the node wants.
type order struct {
	Hold []netip.Addr `json:"hold"`
	// TakeBack are those of its own addresses for which another node stands in. They need no probe.
	TakeBack []netip.Addr `json:"take_back,omitempty"`
	// Occupants replace the last occupants of these addresses. An empty one is forgotten.
	Occupants map[netip.Addr]string `json:"occupants,omitempty"`
	// Wake are the connections that other machines had at addresses which this one has just taken.
	Wake []connection `json:"wake,omitempty"`
}

// connection is one of a client to a floating address.
type connection struct {
	Server netip.AddrPort `json:"s"`
	Client netip.AddrPort `json:"c"`
}

// phase is how far a machine has an address.
type phase string

const (
	free    phase = "free"
	held    phase = "held"
	leaving phase = "leaving" // the kernel keeps it for a moment, so that the node can close its connections
)

// condition is what the helper says of an address.
type condition struct {
	Phase    phase  `json:"phase"`
	Unusable string `json:"unusable,omitempty"` // why this machine cannot hold it
	Occupant string `json:"occupant,omitempty"` // the hardware address of a machine that keeps responding to it
	// LastOccupant stays when that machine falls silent, until this one takes the address or an order replaces it.
	LastOccupant  string `json:"last_occupant,omitempty"`
	HardwareAddrs string `json:"hardware_addrs,omitempty"` // of this machine

	stranger string // LastOccupant, if the Keeper does not know it as a member
}

// conditions is the helper's response.
type conditions map[netip.Addr]condition

// send never waits for long, because the other process may be frozen.
func send(conn net.Conn, message any) error {
	conn.SetWriteDeadline(time.Now().Add(orderEvery))
	return json.NewEncoder(conn).Encode(message)
}

// receive passes on a connection's messages until it ends, or one is malformed.
func receive[T any](ctx context.Context, conn net.Conn, to chan<- T) {
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxLine)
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
