// Package whereis determines which configured node this machine is, from DNS and interface addresses. It dials nothing.
package whereis

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/configs"
)

// Machine provides a machine's resolver and interface addresses.
type Machine struct {
	// Lookup is called from several goroutines at once.
	Lookup    func(ctx context.Context, host string) ([]netip.Addr, error)
	Addresses func() ([]netip.Addr, error)
}

// This returns the machine on which the program runs.
func This() *Machine {
	return &Machine{Addresses: interfaceAddresses, Lookup: func(ctx context.Context, host string) ([]netip.Addr, error) {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	}}
}

func interfaceAddresses() (all []netip.Addr, _ error) {
	addrs, err := net.InterfaceAddrs()
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			all = append(all, prefix.Addr())
		}
	}
	return all, err
}

// Place classifies what a host name resolves to.
type Place int

// Loopback is a name that resolves to a loopback address, as Debian's /etc/hosts does for the machine's own name. Behind NAT, the
// machine's public address counts as Elsewhere.
const (
	Unknown Place = iota
	Here
	Loopback
	Elsewhere
)

// Host is a name or an address, and where it leads.
type Host struct {
	Name  string
	Place Place
	Addr  netip.Addr // the one that a listener would take
	Err   error      // why the place is Unknown
}

func (h Host) String() string {
	if !h.Addr.IsValid() || h.Addr.String() == h.Name {
		return h.Name
	}
	return fmt.Sprintf("%s (%s)", h.Name, h.Addr)
}

// Result is how a node's configuration relates to this machine.
type Result struct {
	Own Host
	// ActualNode is the id of the node that this machine really is, if that is not the configured node; else 0.
	ActualNode int32
	ActualHost Host
	// IsSingleMachine says that no other node is on another machine, so loopback does no harm.
	IsSingleMachine bool
	// LoopbackSettings are the settings that bind the node's name although it resolves to loopback, so no other machine can connect.
	LoopbackSettings []string
}

// lookupLimit bounds all lookups together.
const lookupLimit = 5 * time.Second

// Find looks up the hosts of raft.peers.
func (m *Machine) Find(ctx context.Context, cfg configs.Config) Result {
	ctx, cancel := context.WithTimeout(ctx, lookupLimit)
	defer cancel()
	hosts := make([]Host, len(cfg.Raft.Peers))
	var wg sync.WaitGroup
	for i, p := range cfg.Raft.Peers {
		wg.Go(func() { hosts[i] = m.locate(ctx, hostOf(p.Address)) })
	}
	wg.Wait()
	r := Result{IsSingleMachine: true}
	for i, p := range cfg.Raft.Peers {
		switch h := hosts[i]; {
		case p.ID == cfg.Node.ID:
			r.Own = h
		case h.Place == Unknown || h.Place == Elsewhere:
			r.IsSingleMachine = false
		case !meansLoopback(h.Name): // that may be a tunnel to the other machine
			r.ActualNode = p.ID
			r.ActualHost = h
		}
	}
	if r.Own.Place == Here || r.Own.Place == Loopback {
		r.ActualNode = 0
		r.ActualHost = Host{}
	}
	if r.Own.Place == Loopback && !r.IsSingleMachine {
		r.LoopbackSettings = boundTo(cfg, r.Own.Name)
	}
	return r
}

func (m *Machine) locate(ctx context.Context, name string) Host {
	h := Host{Name: name}
	if meansLoopback(name) {
		h.Place = Here
		return h
	}
	addr, err := netip.ParseAddr(name)
	found := []netip.Addr{addr}
	if err != nil {
		if found, h.Err = m.Lookup(ctx, name); h.Err != nil || len(found) == 0 {
			return h
		}
	}
	// Go listens on a name's first IPv4 address, if it has one.
	h.Addr = plain(found[max(0, slices.IndexFunc(found, func(a netip.Addr) bool { return plain(a).Is4() }))])
	own, err := m.Addresses()
	switch {
	case h.Addr.IsLoopback():
		h.Place = Loopback
	case err != nil:
		h.Err = fmt.Errorf("list this machine's addresses: %w", err)
	case slices.ContainsFunc(found, func(a netip.Addr) bool { return slices.Contains(own, plain(a)) }):
		h.Place = Here
	default:
		h.Place = Elsewhere
	}
	return h
}

func plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

func meansLoopback(host string) bool {
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // the configuration is valid
	return host
}

// boundTo returns the settings that other machines must reach, and that listen on a name.
func boundTo(cfg configs.Config, name string) (keys []string) {
	if !cfg.Node.Witness && slices.ContainsFunc(cfg.Listeners, func(l configs.Listener) bool { return strings.EqualFold(l.Host, name) }) {
		keys = append(keys, "listeners")
	}
	if strings.EqualFold(hostOf(cfg.Raft.Listen), name) {
		keys = append(keys, "raft.listen")
	}
	return keys
}
