package node

import (
	"context"
	"net"
	"net/netip"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/security/allowlist"
	"lockstep/proxy/server"
)

// limitClients applies allowed_clients to each listener, and broker.forward_clients.
func (n *Node) limitClients(cfg *server.Config) {
	n.ports.allowed = allowlist.New(allowlist.Config{Hosts: n.memberHosts, Logger: cfg.Logger})
	for i, l := range cfg.Listeners {
		if who, limited := n.cfg.AllowedAt(l.Name); limited {
			cfg.Listeners[i].Admits = n.ports.allowed.Admits(allowlist.Rule(who))
		}
	}
	cfg.Admission.Forwards = forwarding(n.cfg.Broker.ForwardClients, n.ports.allowed, n.raft.Catalog().Read)
	cfg.Admission.IsRelay = relayAt(n.cfg.Broker.RelayHost())
	opening := cfg.Admission.AwaitOpening
	cfg.Admission.AwaitOpening = func(ctx context.Context) {
		n.ports.allowed.AwaitFirst(ctx)
		opening(ctx)
	}
}

// announceAllowed tells the peers whom the keyword cluster admits here. An entry that only repeats it on some node is left out of
// the settings that status compares.
func (n *Node) announceAllowed(a *announce.Announcement) {
	a.MemberAddresses = n.ports.allowed.MemberAddresses()

	var members []netip.Addr
	for _, peer := range n.parts.Monitor.LastAnnouncements() {
		members = append(members, peer.MemberAddresses...)
	}
	if len(members) > 0 {
		a.Settings = n.cfg.Shared(members...)
	}
}

// memberHosts returns the hosts of raft.peers and of the members' internode ports. Advertised
// listeners do not count: one may be a load balancer, whose address every client has.
func (n *Node) memberHosts() (hosts []string) {
	add := func(address string) {
		if host, _, err := net.SplitHostPort(address); err == nil && host != "" {
			hosts = append(hosts, host)
		}
	}
	for _, p := range n.cfg.Raft.Peers {
		add(p.Address)
	}
	if n.ports.floating != nil {
		hosts = append(hosts, n.ports.floating.HeldAddresses()...) // a client on the machine that holds one may connect from it
	}
	_, nodes := n.raft.CatalogNodes()
	for _, id := range n.raft.ListedNodes(nodes) {
		add(n.raft.Address(id))
	}
	return hosts
}
