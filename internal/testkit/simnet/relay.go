package simnet

import "time"

// Fate is what the network does with a packet.
type Fate string

// The zero value delivers the packet.
const (
	Deliver Fate = ""
	Reset   Fate = "reset"   // both ends get an error, and what is in flight is lost
	Silence Fate = "silence" // this direction of the connection delivers nothing more, not even its end
)

// Packet is a part of a connection's data.
type Packet struct {
	Data []byte
	Fate Fate
	// Delay also holds back the later packets of the connection. The packet arrives even if its sender has closed the connection.
	Delay time.Duration
	// Arrived is called just before the receiver gets the first byte. It may be nil.
	Arrived func()
}

// Relay is given what is written to one direction of a connection, and returns the packets that are complete. It may keep data.
type Relay func(data []byte) []Packet

// Intercept passes every later connection through the relays that open returns for it.
func (n *Network) Intercept(open func(from, to int32) (there, back Relay)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.intercept = open
}

// EndDelays delivers the packets that relays have delayed, and ignores such delays from now on.
func (n *Network) EndDelays() {
	n.delaysEnded.Store(true)

	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.changed)
	n.changed = make(chan struct{})
}

func (n *Network) relays(from, to int32) (there, back Relay) {
	n.mu.Lock()
	open := n.intercept
	n.mu.Unlock()

	if open == nil {
		return Unchanged, Unchanged
	}
	return open(from, to)
}

// Unchanged is the relay that delivers everything.
func Unchanged(data []byte) []Packet { return []Packet{{Data: data}} }

// send puts a packet on its way. Without its delay it would arrive at the given time.
func (c *conn) send(p Packet, at time.Time) {
	s := c.out
	if p.Fate == Reset {
		for _, each := range []*stream{c.in, c.out} {
			each.change(func() { each.reset, each.pieces, each.size = true, nil, 0 })
		}
		return
	}

	s.change(func() {
		s.silent = s.silent || p.Fate == Silence
		if s.silent || s.reset {
			return
		}
		s.pieces = append(s.pieces, piece{at: at, delay: p.Delay, data: p.Data, arrived: p.Arrived})
		s.size += len(p.Data)
	})
}

// due returns when the first piece arrives. s.mu is held.
func (s *stream) due() time.Time {
	p := &s.pieces[0]
	if s.n.delaysEnded.Load() {
		return p.at
	}
	return p.at.Add(p.delay)
}
