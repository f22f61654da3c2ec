package configs

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Floating has the addresses that move to another machine while their node is away.
type Floating struct {
	Addresses []string `yaml:"addresses"`
	Socket    string   `yaml:"socket"`
}

// FloatingAddress is an entry of floating.addresses.
type FloatingAddress struct {
	Node    int32
	Address netip.Addr
}

// String writes the entry as id=address.
func (a FloatingAddress) String() string { return fmt.Sprintf("%d=%s", a.Node, a.Address) }

// maxSocketPath is what sockaddr_un takes on Linux.
const maxSocketPath = 107

// ParseFloatingIP reads an address that can move between machines.
func ParseFloatingIP(text string) (netip.Addr, error) {
	addr, err := netip.ParseAddr(strings.Trim(strings.TrimSpace(text), "[]"))
	switch addr = addr.Unmap(); {
	case err != nil:
		return addr, errors.New("not an IP address without a port or a prefix length")
	case !addr.IsGlobalUnicast() || addr.Zone() != "":
		return addr, errors.New("a loopback, link-local, multicast or unspecified address cannot move")
	}
	return addr, nil
}

func parseFloatingAddress(text string) (FloatingAddress, error) {
	id, address, _ := strings.Cut(text, "=")
	node, err := strconv.ParseInt(strings.TrimSpace(id), 10, 32)
	if err != nil || node < 1 {
		return FloatingAddress{}, errors.New("it does not begin with a node's id")
	}

	addr, err := ParseFloatingIP(address)
	return FloatingAddress{int32(node), addr}, err
}

// FloatingAddresses returns the entries of floating.addresses that Validate accepts. A witness has none.
func (c Config) FloatingAddresses() (all []FloatingAddress) {
	for _, entry := range c.Floating.Addresses {
		if a, err := parseFloatingAddress(entry); err == nil && !c.Node.Witness {
			all = append(all, a)
		}
	}
	return all
}

// MovingHosts returns the names and addresses of this configuration that can lead to another machine than they do now: the bootstrap
// name, the floating addresses, and the names that the node advertises for them.
func (c Config) MovingHosts() (hosts []string) {
	if c.BootstrapName != "" {
		hosts = append(hosts, c.BootstrapName)
	}
	if c.FloatingAddresses() == nil {
		return hosts
	}

	for _, a := range c.FloatingAddresses() {
		hosts = append(hosts, a.Address.String())
	}
	for _, l := range c.AdvertisedListeners {
		floats := slices.ContainsFunc(c.Listeners, func(own Listener) bool { return own.Name == l.Name && own.OnEveryInterface() })
		ofMachine := slices.ContainsFunc(c.Raft.Peers, func(p Peer) bool { return hasName(p.Address, l.Host) })
		if floats && !ofMachine && net.ParseIP(l.Host) == nil {
			hosts = append(hosts, l.Host)
		}
	}
	return hosts
}

// hasName reports whether a host:port has this DNS name.
func hasName(hostPort, name string) bool {
	host, _, _ := net.SplitHostPort(hostPort) // other checks report a malformed one
	return strings.EqualFold(strings.TrimSuffix(host, "."), strings.TrimSuffix(name, "."))
}

// OnEveryInterface reports whether a listener takes clients at any address of its machine, and so at the floating ones.
func (l Listener) OnEveryInterface() bool { return isUnspecified(l.Host) }

func (c Config) validateFloating(p *problems) {
	const key = "floating.addresses"
	if len(c.Floating.Addresses) == 0 {
		return
	}

	var seen []FloatingAddress
	for _, entry := range c.Floating.Addresses {
		a, err := parseFloatingAddress(entry)
		switch {
		case err != nil:
			p.add(key, entry, err.Error(), "write id=address, such as 1=192.0.2.11")
			continue
		case slices.ContainsFunc(seen, func(b FloatingAddress) bool { return b.Address == a.Address }):
			p.add(key, entry, "the address is listed twice", "give each node its own")
		case slices.ContainsFunc(seen, func(b FloatingAddress) bool { return b.Node == a.Node && b.Address.Is4() == a.Address.Is4() }):
			p.add(key, entry, "that node has such an address already", "give it at most one of IPv4, and one of IPv6")
		case c.usesAsFixed(a.Address) != "":
			p.add(key, entry, c.usesAsFixed(a.Address)+" has this address, and needs it to stay on its machine", "choose an unused address of the subnet")
		}
		seen = append(seen, a)
	}

	if !slices.ContainsFunc(seen, func(a FloatingAddress) bool { return a.Node == c.Node.ID }) {
		p.add(key, strings.Join(c.Floating.Addresses, ","), "this node has no address", "list one for every node with a broker")
	}
	if !slices.ContainsFunc(c.Listeners, Listener.OnEveryInterface) {
		p.add("listeners", formatList(c.Listeners), "none would take clients at a floating address", "bind one to 0.0.0.0")
	}
	if !filepath.IsAbs(c.Floating.Socket) || len(c.Floating.Socket) > maxSocketPath {
		p.add("floating.socket", c.Floating.Socket, "not a socket's path", fmt.Sprintf("write an absolute path of at most %d bytes", maxSocketPath))
	}
}

// usesAsFixed returns the key of a setting that has this address, "" if none has.
func (c Config) usesAsFixed(addr netip.Addr) string {
	has := func(hostPort string) bool {
		host, _, _ := net.SplitHostPort(hostPort) // other checks report a malformed one
		ip, err := netip.ParseAddr(host)
		return err == nil && ip.Unmap() == addr
	}

	switch {
	case has(c.Raft.Listen), has(c.Raft.Advertise), slices.ContainsFunc(c.Raft.Peers, func(p Peer) bool { return has(p.Address) }):
		return "raft"
	case has(c.Admin.Listen):
		return "admin.listen"
	case has(c.Broker.BootstrapServer), has(c.Broker.ClientServer):
		return "broker"
	case slices.ContainsFunc(c.Listeners, func(l Listener) bool { return has(l.Address()) }):
		return "listeners"
	}
	return ""
}

// sharedFloating returns floating.addresses in one spelling.
func (c Config) sharedFloating() string {
	var entries []string
	for _, a := range c.FloatingAddresses() {
		entries = append(entries, a.String())
	}
	return "floating.addresses=" + sortedSet(entries)
}

func (c Config) validateBootstrapName(p *problems) {
	name := strings.TrimSuffix(c.BootstrapName, ".")
	if name == "" {
		return
	}

	const own = "give each node a name of its own there"
	switch {
	case !idPattern.MatchString(name) || net.ParseIP(name) != nil:
		p.add("bootstrap_name", name, "not a DNS name", "write one such as kafka.example, without a port")
	case slices.ContainsFunc(c.AdvertisedListeners, func(l Listener) bool { return hasName(l.Address(), name) }):
		p.add("bootstrap_name", name, "it resolves to every node, and advertised_listeners has it", own)
	case hasName(c.Raft.Advertise, name), slices.ContainsFunc(c.Raft.Peers, func(p Peer) bool { return hasName(p.Address, name) }):
		p.add("bootstrap_name", name, "it resolves to every node, and raft.peers has it", own)
	}
}
