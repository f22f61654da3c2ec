package server

import (
	"lockstep/internal/sys/finding"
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
func (s *Server) LimitsReached() (all []finding.Finding) {
	if s.slots.refusedConnection.Within(watch.RecentFor) {
		all = append(all, finding.New(finding.LimitReached, "clients are refused, because the node has limits.max_connections (%d)", s.cfg.Limits.MaxConnections).
			WithNext("raise it, or stop the clients that hold too many"))
	}
	return append(all, s.slots.shares.LimitsReached()...)
}
