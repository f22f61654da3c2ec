package server

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// maxDeparted bounds the memory of clients that have no connection.
const maxDeparted = 1000

// clientName is all that tells one client from another.
type clientName struct{ host, id string }

// clientUse is who uses a connection, and for what. It is never changed, only replaced.
type clientUse struct {
	name clientName
	// isApplication is set once the client has produced, consumed or been a member of a group.
	isApplication bool
}

// recentClients are those that may be between two connections. Server.mu guards it.
type recentClients struct {
	opened   time.Time // when the server began to serve; zero before
	departed map[clientName]time.Time
}

// noteClient runs for every request. A connection that has only shaken hands has learnt nothing about the cluster, and so has no
// client yet. This leaves out port probes and failed logins.
func (r *request) noteClient() {
	known := r.c.clientState.use.Load()
	if known != nil && known.isApplication {
		return
	}

	switch kmsg.Key(r.Key) {
	case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate:
	case kmsg.Produce, kmsg.InitProducerID, kmsg.Fetch, kmsg.ShareFetch, kmsg.OffsetCommit, kmsg.JoinGroup, kmsg.Heartbeat,
		kmsg.ConsumerGroupHeartbeat, kmsg.ShareGroupHeartbeat, kmsg.StreamsGroupHeartbeat:
		r.c.clientState.use.Store(&clientUse{name: clientName{r.Host, r.shownClientID()}, isApplication: true})
	default:
		if known == nil {
			r.c.clientState.use.Store(&clientUse{name: clientName{r.Host, r.shownClientID()}})
		}
	}
}

// noteEnd remembers a client that may connect again. A tool that has asked something and hung up is not remembered, because a
// periodic health check would otherwise never be gone.
func (rc *recentClients) noteEnd(c *conn) {
	use := c.clientState.use.Load()
	if use == nil {
		return
	}
	if !use.isApplication && errors.Is(context.Cause(c.Context), errClientGone) {
		return
	}

	// Any entry may go, because the new one keeps the list from being empty for longer than all others.
	for name := range rc.departed {
		if len(rc.departed) < maxDeparted {
			break
		}
		delete(rc.departed, name)
	}
	rc.departed[use.name] = time.Now()
}

// Clients returns who is connected, or was so recently that it may be about to connect again.
func (s *Server) Clients() proxy.Clients {
	s.mu.Lock()
	defer s.mu.Unlock()

	maps.DeleteFunc(s.slots.recent.departed, func(_ clientName, at time.Time) bool { return time.Since(at) >= proxy.ReconnectWithin })
	connections := make(map[clientName]int)
	for name := range s.slots.recent.departed {
		connections[name] = 0
	}
	for c := range s.conns {
		if use := c.clientState.use.Load(); use != nil {
			connections[use.name]++
		}
	}

	all := proxy.Clients{JustOpened: s.slots.recent.opened.IsZero() || time.Since(s.slots.recent.opened) < proxy.ReconnectWithin}
	for name, count := range connections {
		all.Known = append(all.Known, proxy.KnownClient{Host: name.host, ClientID: name.id, Connections: count})
	}
	slices.SortFunc(all.Known, func(a, b proxy.KnownClient) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.ClientID, b.ClientID))
	})
	return all
}
