package client

import "time"

// standInFor is how long a connection at another node's floating address is served like any other. Its client has just paid for
// a reset, and a second error now would cost it a longer backoff. franz-go refreshes its metadata only once in 5 s.
const standInFor = 5 * time.Second

// NoteStandIn says that the client has connected to another node's floating address. Call it before the first request.
func (c *Conn) NoteStandIn() { c.standsInSince = time.Now() }

// StandsIn reports whether the client takes this node for another.
func (c *Conn) StandsIn() bool { return !c.standsInSince.IsZero() }

// MustMove reports whether this node neither leads nor coordinates on this connection, so that the client comes to its own
// address. A client that stayed would meet the other node at its return, and wait while that catches up.
func (c *Conn) MustMove() bool { return c.StandsIn() && time.Since(c.standsInSince) >= standInFor }
