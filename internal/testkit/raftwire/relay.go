package raftwire

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sync"

	"lockstep/internal/testkit/simnet"
)

// Each side begins with a header of fixed size. Its last two bytes are the length of the JSON that follows.
const (
	openingBytes = 12
	welcomeBytes = 8

	// kindOrStatusAt is the offset of the stream's kind in an opening, and of the status in the response to it.
	kindOrStatusAt = 5
	groupAt        = 6

	raftStream = 2
	welcome    = 0
)

// Handler is called for each message when it is sent. It may set the fate, the delay and the callback of the message's packet.
// It must not wait.
type Handler func(m *Message, p *simnet.Packet)

// Relays returns the relays for one connection. Connections that are no Raft streams pass unchanged.
func Relays(handle Handler) (there, back simnet.Relay) {
	c := &connection{handle: handle}
	return c.relay(c.nextRequest), c.relay(c.nextResponse)
}

// connection is what the two relays of a connection share.
type connection struct {
	handle Handler

	mu               sync.Mutex // guards what follows
	opened, welcomed bool       // each side's part of the handshake has passed
	opaque           bool       // it is no Raft stream, or it was refused
	group            uint32
	caller, callee   Server
	unanswered       []Kind // responses come in the order of their requests
}

// relay cuts a direction into packets. next returns the size of the first, which is 0 if it is incomplete, and its message if
// it is one.
func (c *connection) relay(next func(data []byte) (size int, m *Message)) simnet.Relay {
	var rest []byte
	return func(data []byte) (packets []simnet.Packet) {
		c.mu.Lock()
		defer c.mu.Unlock()

		if c.opaque {
			return simnet.Unchanged(data)
		}
		if len(rest) > 0 {
			data = append(rest, data...)
		}
		for rest = data; len(rest) > 0; {
			size, m := next(rest)
			if size == 0 {
				break
			}

			p := simnet.Packet{Data: rest[:size:size]}
			if m != nil {
				c.handle(m, &p)
			}
			packets, rest = append(packets, p), rest[size:]
		}
		return packets
	}
}

func (c *connection) nextRequest(data []byte) (int, *Message) {
	if !c.opened {
		size := c.readHandshake(data, openingBytes, raftStream, &c.caller)
		if c.opened = size > 0; c.opened {
			c.group = binary.BigEndian.Uint32(data[groupAt:])
		}
		return size, nil
	}

	m := &Message{Group: c.group, From: c.caller, To: c.callee}
	size := decodeRequest(data, m)
	if size > 0 {
		c.unanswered = append(c.unanswered, m.Kind)
	}
	return size, m
}

func (c *connection) nextResponse(data []byte) (int, *Message) {
	if !c.welcomed {
		size := c.readHandshake(data, welcomeBytes, welcome, &c.callee)
		c.welcomed = size > 0
		return size, nil
	}

	head, size := headOf(data)
	if size == 0 || data[0] == responseProgress {
		return size, nil
	}

	m := &Message{Group: c.group, From: c.callee, To: c.caller, Kind: c.unanswered[0], Response: true}
	c.unanswered = c.unanswered[1:]
	decodeResponse(data[0], head, m)
	return size, m
}

// readHandshake returns the size of one side's handshake, 0 if it is incomplete. Raft messages follow only if it has the wanted
// kind or status.
func (c *connection) readHandshake(data []byte, headerBytes int, want byte, sender *Server) int {
	if len(data) < headerBytes {
		return 0
	}
	size := headerBytes + int(binary.BigEndian.Uint16(data[headerBytes-2:]))
	if len(data) < size {
		return 0
	}

	if data[kindOrStatusAt] != want {
		c.opaque = true
		return len(data)
	}
	if err := json.Unmarshal(data[headerBytes:size], sender); err != nil {
		panic(fmt.Sprintf("a node sends the handshake %q: %v", data[:size], err))
	}
	return size
}
