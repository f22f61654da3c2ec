package server

import (
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/proxy/client"
	"lockstep/proxy/fetchsession"
	"lockstep/proxy/shareapi"
)

// clientSlots tracks what clients hold, and may run out of.
type clientSlots struct {
	fetchSessions     *fetchsession.Cache
	shares            *shareapi.API
	gaps              knownGaps
	refusedConnection watch.Recent // at Limits.MaxConnections
	forwarded         int          // connections that lead to another node; guarded by Server.mu
	recent            recentClients
	items             client.ItemSlots
}

// LimitsReached names the limits at which this node has refused a client lately, for lockstep status. It does not block.
func (s *Server) LimitsReached() (all []finding.Finding) {
	if s.slots.refusedConnection.Within(watch.RecentFor) {
		all = append(all, s.cfg.Limits.connectionsFinding())
	}
	return append(all, s.slots.shares.LimitsReached()...)
}

func (l Limits) connectionsFinding() finding.Finding {
	if l.OpenFiles > 0 {
		return finding.New(finding.LimitReached, "clients are refused, because the node's limit of open files (%d) allows %d connections", l.OpenFiles, l.MaxConnections).
			WithNext("stop the clients that hold too many, or raise that limit as lockstep doctor says, and restart the node")
	}
	return finding.New(finding.LimitReached, "clients are refused, because the node has limits.max_connections (%d)", l.MaxConnections).
		WithNext("raise it, or stop the clients that hold too many")
}
