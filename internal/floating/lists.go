package floating

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Each node keeps a copy of its peers' lists of connections. It needs one when that peer no longer responds.

const (
	// listWait is how long a node waits for a new connection before it responds to a peer.
	listWait = 5 * time.Second
	// listPause is the time until the peer asks again.
	listPause = 50 * time.Millisecond
	// keptChanges is how far a peer may be behind, at least, without getting the whole list.
	keptChanges = 4096
)

// listVersion is the request of transport.MethodFloatingClients.
type listVersion struct {
	Process string `json:"process"`
	Changes uint64 `json:"changes"`
}

// listUpdate is the response.
type listUpdate struct {
	Version listVersion `json:"version"`
	Whole   bool        `json:"whole,omitempty"` // the changes apply to an empty list
	Changes []change    `json:"changes,omitempty"`
}

type change struct {
	connection
	Closed bool `json:"closed,omitempty"`
}

// connectionCounts is a peer's list. It counts, because a client may use its port again before the node has closed the last connection.
type connectionCounts map[connection]int

func (counts connectionCounts) apply(c change) {
	switch {
	case c.Closed && counts[c.connection] > 1:
		counts[c.connection]--
	case c.Closed:
		delete(counts, c.connection)
	case len(counts) < maxConnections:
		counts[c.connection]++
	}
}

// note records a change, with c.mu held. Only a new connection is urgent: waking one that has ended does no harm.
func (c *clients) note(next change) {
	if len(c.recent) == 2*keptChanges {
		c.recent = slices.Delete(c.recent, 0, keptChanges)
	}
	c.recent = append(c.recent, next)
	c.version.Changes++

	if !next.Closed {
		c.opened.Set(c.version.Changes)
	}
}

// list serves transport.MethodFloatingClients.
func (c *clients) list(ctx context.Context, known listVersion) (listUpdate, error) {
	if known.Process == c.version.Process { // which never changes
		wait, cancel := context.WithTimeout(ctx, listWait)
		defer cancel()
		_, _ = c.opened.Wait(wait, known.Changes+1) // without a new one, the peer learns what has ended
	}
	return c.since(known), ctx.Err()
}

func (c *clients) since(known listVersion) listUpdate {
	c.mu.Lock()
	defer c.mu.Unlock()
	if behind := c.version.Changes - known.Changes; known.Process == c.version.Process && behind <= uint64(len(c.recent)) {
		return listUpdate{Version: c.version, Changes: slices.Clone(c.recent[len(c.recent)-int(behind):])}
	}

	whole := listUpdate{Version: c.version, Whole: true}
	for conn := range c.own {
		if len(whole.Changes) < maxConnections {
			whole.Changes = append(whole.Changes, change{connection: conn.ends})
		}
	}
	return whole
}

// follow keeps the copy of a peer's list until ctx ends.
func (c *clients) follow(ctx context.Context, peers peercall.Caller, peer int32) {
	var known listVersion
	for {
		call, cancel := context.WithTimeout(ctx, listWait+patience)
		u, err := peercall.Ask[listUpdate](call, peers, peer, transport.MethodFloatingClients, known)
		cancel()

		pause := orderEvery
		if err == nil {
			c.update(peer, u)
			known, pause = u.Version, listPause
		}
		if !watch.Pause(ctx, pause) {
			return
		}
	}
}

func (c *clients) update(peer int32, u listUpdate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if u.Whole || c.ofPeers[peer] == nil {
		c.ofPeers[peer] = make(connectionCounts)
	}

	for _, next := range u.Changes {
		c.ofPeers[peer].apply(next)
	}
}

// elsewhere returns the connections that the peers last had at an address.
func (c *clients) elsewhere(addr netip.Addr) (all []connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, list := range c.ofPeers {
		for conn := range list {
			if conn.Server.Addr() == addr {
				all = append(all, conn)
			}
		}
	}
	return all
}
