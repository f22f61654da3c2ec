package configs

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// The keywords of allowed_clients that stand for addresses.
const (
	AllowCluster = "cluster"
	AllowLocal   = "local"
)

// Allowed says who may connect to a listener that has entries in allowed_clients.
type Allowed struct {
	Cluster  bool // this machine, and those of the members
	Local    bool // the networks of the node's interfaces
	Networks []netip.Prefix
}

// String lists the entries without the listener's name.
func (a Allowed) String() string {
	var who []string
	if a.Cluster {
		who = append(who, AllowCluster)
	}
	if a.Local {
		who = append(who, AllowLocal)
	}
	for _, n := range a.Networks {
		who = append(who, n.String())
	}
	return strings.Join(who, ", ")
}

// Everyone reports whether a network of a is a whole address family.
func (a Allowed) Everyone() bool {
	return slices.ContainsFunc(a.Networks, func(n netip.Prefix) bool { return n.Bits() == 0 })
}

// AllowedAt returns who may connect to a listener. If it has no entries, limited is false and
// everyone may.
func (c Config) AllowedAt(listener string) (a Allowed, limited bool) {
	for _, entry := range c.AllowedClients {
		if name, who := splitAllowed(entry); name == listener {
			limited = true
			_ = a.add(who) // Validate reports the entry, and it admits nobody
		}
	}
	return a, limited
}

// splitAllowed reads LISTENER:WHO. Case does not matter.
func splitAllowed(entry string) (listener, who string) {
	listener, who = splitMapping(entry)
	return listener, strings.ToLower(who)
}

func (a *Allowed) add(who string) error {
	switch who {
	case AllowCluster:
		a.Cluster = true
	case AllowLocal:
		a.Local = true
	default:
		network, err := parseNetwork(who)
		if err != nil {
			return err
		}
		a.Networks = append(a.Networks, network)
	}
	return nil
}

// parseNetwork reads an address or a CIDR. Its error says what to do.
func parseNetwork(text string) (netip.Prefix, error) {
	network, err := netip.ParsePrefix(text)
	if addr, notOne := netip.ParseAddr(text); notOne == nil && addr.Zone() == "" {
		network = netip.PrefixFrom(addr, addr.BitLen())
		err = nil
	}
	switch {
	case err != nil:
		return network, errors.New("write LISTENER:WHO, where WHO is cluster, local, an IP address, or a network such as 10.0.0.0/8")
	case network != network.Masked():
		return network, fmt.Errorf("write %s for the one address, or %s for the whole network", network.Addr(), network.Masked())
	case network.Addr().IsUnspecified() && network.IsSingleIP():
		return network, errors.New("to admit everyone, remove the listener's entries")
	case network.Addr().Is4In6(): // clients' addresses are compared in their IPv4 form
		return netip.PrefixFrom(network.Addr().Unmap(), network.Bits()-96), nil
	}
	return network, nil
}

// validateAllowedClients rejects an unknown listener name, because a typo would leave the intended listener open.
func (c Config) validateAllowedClients(p *problems) {
	const key = "allowed_clients"
	for _, entry := range c.AllowedClients {
		name, who := splitAllowed(entry)
		if err := new(Allowed).add(who); err != nil {
			p.add(key, entry, "this does not say who may connect", err.Error())
		} else if !c.hasListener(name) {
			p.add(key, entry, "no listener has this name", "use the names of listeners")
		}
	}
}
