package container

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// startsFirst reports whether the broker has a static address in a network whose free addresses are not known. A node that
// started before it might get that address.
func (b *Broker) startsFirst() bool {
	for name, place := range b.Networks {
		if place.IPv4+place.IPv6 != "" && !b.Project.owns(name) {
			return true
		}
	}
	return false
}

// nodeAddresses returns static addresses for the node if other services of a network have some. The node starts early, and the
// engine reserves no address for a container that does not run.
func (p *Project) nodeAddresses(network string) (own Network) {
	static := p.staticAddresses(network)
	for _, pool := range p.model.Networks[network].Ipam.Config {
		subnet, err := netip.ParsePrefix(pool.Subnet)
		if err != nil || !slices.ContainsFunc(parseAddresses(static), subnet.Contains) {
			continue
		}

		taken := parseAddresses(slices.Concat(static, []string{pool.Gateway}, slices.Collect(maps.Values(pool.AuxiliaryAddresses))))
		addr := lastAddress(subnet).Prev()
		for slices.Contains(taken, addr) {
			addr = addr.Prev()
		}

		if addr.Is4() {
			own.IPv4 = addr.String()
		} else {
			own.IPv6 = addr.String()
		}
	}
	return own
}

func (p *Project) staticAddresses(network string) (static []string) {
	for _, s := range p.services() {
		if place := s.Networks[network]; place != nil {
			static = append(static, place.Ipv4Address, place.Ipv6Address)
		}
	}
	return static
}

// rulesOut reports whether text is an address that the node cannot get in a network, as after a release with another subnet.
func (p *Project) rulesOut(network, text string) bool {
	addr, err := netip.ParseAddr(text)
	if err != nil || !p.owns(network) {
		return false
	}

	inSubnet := slices.ContainsFunc(p.model.Networks[network].Ipam.Config, func(pool *types.IPAMPool) bool {
		subnet, err := netip.ParsePrefix(pool.Subnet)
		return err == nil && subnet.Contains(addr)
	})
	return !inSubnet || slices.Contains(parseAddresses(p.staticAddresses(network)), addr)
}

func parseAddresses(texts []string) (all []netip.Addr) {
	for _, text := range texts {
		if addr, err := netip.ParseAddr(text); err == nil {
			all = append(all, addr)
		}
	}
	return all
}

func lastAddress(subnet netip.Prefix) netip.Addr {
	raw := subnet.Addr().AsSlice()
	for bit := subnet.Bits(); bit < 8*len(raw); bit++ {
		raw[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(raw) // it has the length of an address
	return last
}

// checkPorts refuses a project in which another service publishes a port of the node. Only one of them would start.
func checkPorts(model *types.Project) error {
	everywhere := func(p Port) bool { return p.HostIP == "" || p.HostIP == "0.0.0.0" }
	for name, s := range model.Services {
		if !s.HasProfile(model.Services[NodeService].Profiles) {
			continue // it may be an alternative to the broker
		}

		for _, p := range servicePorts(s) {
			same := func(own Port) bool {
				return own.Published == p.Published && (own.HostIP == p.HostIP || everywhere(own) || everywhere(p))
			}
			if name != NodeService && p.Published != "" && p.Is(p.Target) && slices.ContainsFunc(servicePorts(model.Services[NodeService]), same) {
				return fmt.Errorf("the service %q publishes port %s, which the node has, so nothing is changed: take it out of its ports", name, p.Published)
			}
		}
	}
	return nil
}
