package server

import (
	"fmt"

	"lockstep/internal/sys/watch"
	"lockstep/proxy/fetchsession"
	"lockstep/proxy/shareapi"
)

// clientSlots tracks what clients hold between requests, and may run out of.
type clientSlots struct {
	fetchSessions     *fetchsession.Cache
	shares            *shareapi.API
	refusedConnection watch.Recent // at Limits.MaxConnections
	forwarded         int          // connections that lead to another node; guarded by Server.mu
}

// LimitsReached names the limits at which this node has refused a client lately, for lockstep status. It does not block.
func (s *Server) LimitsReached() (problems, warnings []string) {
	if s.slots.refusedConnection.Within(watch.RecentFor) {
		problems = append(problems, fmt.Sprintf("clients are refused, because the node has limits.max_connections (%d): raise it, or stop the clients that hold too many",
			s.cfg.Limits.MaxConnections))
	}
	return append(problems, s.slots.shares.LimitsReached()...), nil
}
