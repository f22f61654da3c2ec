package monitor

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// Neither sign alone shows that an advertised address is wrong. A leader without clients may simply be unused, and an address that
// the other nodes cannot dial may work for clients, as a container's published port does. A leader therefore warns only if both
// hold: a peer's clients keep asking for the leader but never connect to it, and no peer can connect to its advertised address.

const checkReachEvery = 5 * time.Second

// watchReach keeps the findings about this node's listeners current.
func (m *Monitor) watchReach(ctx context.Context) {
	for watch.Pause(ctx, checkReachEvery) {
		var found []finding.Finding
		if listeners := listenersWithoutClients(m.cfg.Self, m.Announcements()); listeners != nil {
			found = m.unreached(ctx, listeners)
		}
		m.own.unreached.Set(found)
	}
}

// listenersWithoutClients returns the listeners on which the clients of other nodes keep asking for this node as a leader, although
// no client sends it a request.
func listenersWithoutClients(self int32, announced map[int32]*announce.Announcement) []string {
	own := announced[self]
	if own == nil || !slices.ContainsFunc(own.Groups, func(g announce.GroupReport) bool { return g.Leading }) {
		return nil
	}

	listeners := make(map[string]bool)
	for _, a := range announced {
		for name, leaders := range a.Traffic.Awaited {
			if slices.Contains(leaders, self) && !slices.Contains(own.Traffic.Served, name) {
				listeners[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(listeners))
}

// unreached asks the peers to dial this node, and reports the listeners that none of them can reach.
func (m *Monitor) unreached(ctx context.Context, listeners []string) (found []finding.Finding) {
	_, nodes := m.node.CatalogNodes()
	self := nodes[m.cfg.Self]
	if self == nil {
		return nil
	}

	peers := m.Reach(ctx)
	for _, name := range listeners {
		address := self.Listeners[name]
		if why := whyUnreached(address, self.Raft, peers); why != "" {
			found = append(found, finding.New(finding.LeaderUnreached,
				"clients keep asking for its partitions, but no client connects to its advertised address %s://%s; %s", name, address, why))
		}
	}
	return found
}

// whyUnreached is empty if a peer has connected to the address, or if none has tried.
func whyUnreached(address, raft string, peers map[int32]announce.PeerReach) (why string) {
	if isLoopback(address) && raft != "" && !isLoopback(raft) { // a peer would connect to its own machine
		return "that is a loopback address"
	}

	for _, peer := range peers {
		switch failure, tried := peer.DialErrors[address]; {
		case tried && failure == "":
			return ""
		case tried:
			why = "the other nodes cannot connect to it either"
		}
	}
	return why
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address) // empty if the address is
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}
