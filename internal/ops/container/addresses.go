package container

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// mustStartFirst reports whether the broker has a static address in an external network. Docker might give that address to the node, so the
// broker must start first. It then cannot depend on the node, so docker compose up must name both services.
func (b *Broker) mustStartFirst() bool {
	for name, attachment := range b.Networks {
		if attachment.IPv4+attachment.IPv6 != "" && !b.Project.createsNetwork(name) {
			return true
		}
	}
	return false
}

// nodeAddresses gives the node the highest free address of each subnet in which a service has a static address. Docker reserves no
// address for a stopped container, so a node with a dynamic address could take another service's.
func (p *Project) nodeAddresses(network string) (addrs Network) {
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
			addrs.IPv4 = addr.String()
		} else {
			addrs.IPv6 = addr.String()
		}
	}
	return addrs
}

func (p *Project) staticAddresses(network string) (static []string) {
	for _, s := range p.services() {
		if attachment := s.Networks[network]; attachment != nil {
			static = append(static, attachment.Ipv4Address, attachment.Ipv6Address)
		}
	}
	return static
}

// isUnusableAddress reports whether text is an IP address that is outside the network's subnets, or is assigned to another service.
func (p *Project) isUnusableAddress(network, text string) bool {
	addr, err := netip.ParseAddr(text)
	if err != nil || !p.createsNetwork(network) {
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
	last, _ := netip.AddrFromSlice(raw) // raw has a valid length
	return last
}

// checkPorts rejects a project in which another service publishes one of the node's ports, because only one of them could start.
func checkPorts(model *types.Project) error {
	onAllInterfaces := func(p Port) bool { return p.HostIP == "" || p.HostIP == "0.0.0.0" }
	for name, s := range model.Services {
		if !s.HasProfile(model.Services[NodeService].Profiles) {
			continue // a service in another profile may be an alternative to the broker
		}

		for _, p := range servicePorts(s) {
			conflicts := func(own Port) bool {
				return own.Published == p.Published && (own.HostIP == p.HostIP || onAllInterfaces(own) || onAllInterfaces(p))
			}
			if name != NodeService && p.Published != "" && p.TargetsTCP(p.Target) && slices.ContainsFunc(servicePorts(model.Services[NodeService]), conflicts) {
				return fmt.Errorf("the service %q publishes port %s, which the node also publishes, so nothing is changed: "+
					"remove the port from that service", name, p.Published)
			}
		}
	}
	return nil
}
