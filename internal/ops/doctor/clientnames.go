package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"lockstep/configs"
	"lockstep/internal/cluster/status"
	"lockstep/internal/floating"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/security/tlsfiles"
)

const (
	floatingPage  = "docs/operating/floating-addresses.md"
	bootstrapPage = "docs/start/from-one-to-three.md#when-a-machine-is-down"
)

// clientNameChecker checks the floating addresses (virtual IPs) and the bootstrap name, which let clients continue while a machine is down.
type clientNameChecker struct {
	cfg configs.Config

	settings     func(context.Context) (map[string]string, error) // the broker's settings
	status       func(context.Context) (status.Cluster, error)
	lookUp       func(ctx context.Context, network, host string) ([]netip.Addr, error)
	dial         func(ctx context.Context, network, address string) (net.Conn, error)
	interfaceFor func(netip.Addr) (string, error)
}

func clientNameChecks(cfg configs.Config, local Broker) []Check {
	c := clientNameChecker{cfg: cfg, interfaceFor: floating.InterfaceFor, lookUp: net.DefaultResolver.LookupNetIP,
		dial:     (&net.Dialer{Timeout: dialTimeout}).DialContext,
		settings: func(ctx context.Context) (map[string]string, error) { return singleBrokerSettings(ctx, local) },
		status:   func(ctx context.Context) (status.Cluster, error) { return askStatus(ctx, cfg.Admin) }}
	return c.checks()
}

func singleBrokerSettings(ctx context.Context, b Broker) (map[string]string, error) {
	nodes, err := b.Nodes(ctx)
	for id := range nodes { // settingFindings reports an error if there are several
		return b.Settings(ctx, id)
	}
	return nil, cmp.Or(err, errors.New("it lists no broker"))
}

func (c clientNameChecker) checks() (checks []Check) {
	for _, a := range c.cfg.FloatingAddresses() {
		checks = append(checks, Check{"floating " + a.Address.String(), func(ctx context.Context) []Finding { return c.checkFloatingAddress(ctx, a) }})
	}
	if checks != nil {
		checks = append(checks, Check{"floating names", c.checkFloatingNames})
	}
	if c.cfg.BootstrapName != "" {
		checks = append(checks, Check{"bootstrap name", c.checkBootstrapName})
	}
	if checks != nil {
		checks = append(checks, Check{"broker's own names", c.checkQuorumHosts})
	}
	return checks
}

// checkQuorumHosts checks that the broker's name for its controller or ZooKeeper cannot move to another machine.
func (c clientNameChecker) checkQuorumHosts(ctx context.Context) []Finding {
	settings, err := c.settings(ctx)
	if err != nil {
		return unknown("if the broker does not start, check that its file has no floating or bootstrap name for its controller or ZooKeeper",
			"the broker does not return its settings: %v", err)
	}

	// If raft.peers has IP addresses, an advertised name may be the machine's own name. The operator will then probably advertise a new
	// name instead of pointing that name at a floating address, so it gets only a warning below.
	certainCfg := c.cfg
	if slices.ContainsFunc(c.cfg.Raft.Peers, c.isSelfByIP) {
		certainCfg.AdvertisedListeners = nil
	}

	quorumHosts := kafkaconf.Properties(settings).QuorumHosts()
	moving := certainCfg.MovingHosts()
	for _, hosts := range quorumHosts {
		for _, host := range hosts {
			if slices.ContainsFunc(c.addressesOf(ctx, net.JoinHostPort(host, "0")), c.isFloating) {
				moving = append(moving, host)
			}
		}
	}

	const (
		what   = "the broker's %s has %s for its controller or ZooKeeper"
		rename = "in the broker's configuration file, give that setting a name that stays on its machine, and restart the broker"
	)
	if key, host := quorumHosts.Among(moving); key != "" {
		return []Finding{{Severity: Error, What: fmt.Sprintf(what, key, host),
			Why: "a floating or bootstrap name can resolve to other machines, so the broker may fail to restart", Next: rename}}
	}
	if key, host := quorumHosts.Among(c.cfg.MovingHosts()); key != "" {
		return []Finding{{Severity: Warning, What: fmt.Sprintf(what, key, host),
			Why:  "the node advertises that name too; if you let it resolve to a floating address, the broker may not start again",
			Next: "leave that name as it is in DNS, and change advertised_listeners; or, before you change DNS, " + rename}}
	}
	return ok("the broker needs no floating or bootstrap name for its controller or ZooKeeper")
}

func (c clientNameChecker) isSelfByIP(p configs.Peer) bool {
	_, err := netip.ParseAddrPort(p.Address)
	return p.ID == c.cfg.Node.ID && err == nil
}

func (c clientNameChecker) isFloating(addr netip.Addr) bool {
	return slices.ContainsFunc(c.cfg.FloatingAddresses(), func(a configs.FloatingAddress) bool { return a.Address == addr })
}

// addressesOf resolves the host of a host:port. It ignores errors, because other checks report them.
func (c clientNameChecker) addressesOf(ctx context.Context, hostPort string) []netip.Addr {
	host, _, _ := net.SplitHostPort(hostPort)
	all, _ := c.lookUp(ctx, "ip", host)
	for i := range all {
		all[i] = all[i].Unmap()
	}
	return all
}

func (c clientNameChecker) checkFloatingAddress(ctx context.Context, a configs.FloatingAddress) []Finding {
	const choose = "choose an unused address of the subnet that the machines share; see " + floatingPage
	for _, p := range c.cfg.Raft.Peers {
		if slices.Contains(c.addressesOf(ctx, p.Address), a.Address) {
			return []Finding{{Severity: Error, What: fmt.Sprintf("raft.peers has this address for node %d, as %s", p.ID, p.Address),
				Why: "the addresses in raft.peers must never move to another machine", Next: choose}}
		}
	}

	device, err := c.interfaceFor(a.Address)
	if errors.Is(err, floating.ErrNoCarrier) {
		return []Finding{{Severity: Error, What: err.Error(), Why: "this machine cannot hold the address",
			Next: "check that interface, its cable and its switch"}}
	}
	if err != nil {
		return []Finding{{Severity: Error, What: err.Error(), Why: "this machine cannot hold the address", Next: choose}}
	}

	st, err := c.status(ctx)
	i := slices.IndexFunc(st.Floating, func(f status.FloatingAddress) bool { return f.Address == a.Address && len(f.HeldBy) > 0 })
	if err != nil || i < 0 {
		return unknown("run doctor again when the nodes and lockstep floating run",
			"the address is in the subnet of %s; whether it can move is not known, because no node is seen to hold it", device)
	}
	return c.dialFloating(ctx, st.Floating[i])
}

// dialFloating dials a floating address that another machine holds. A node opens its ports before it takes an address, so the connection
// must succeed.
func (c clientNameChecker) dialFloating(ctx context.Context, a status.FloatingAddress) []Finding {
	if slices.Contains(a.HeldBy, c.cfg.Node.ID) {
		return ok("%s; run doctor on another machine to test whether it is reachable", a)
	}

	l := c.cfg.Listeners[slices.IndexFunc(c.cfg.Listeners, configs.Listener.OnEveryInterface)]
	conn, err := c.dial(ctx, "tcp", netip.AddrPortFrom(a.Address, uint16(l.Port)).String())
	if err != nil {
		return []Finding{{Severity: Error, What: fmt.Sprintf("%s, and this machine does not reach it: %v", a, err),
			Why:  "either addresses cannot move in this network, as in most clouds, or a firewall blocks it, or that node has another port",
			Next: "do not point an advertised name at it yet; check the firewall, or use a bootstrap name instead: " + bootstrapPage}}
	}
	conn.Close()

	if !slices.Contains(a.HeldBy, a.Node) {
		return ok("%s, and is reachable: this subnet lets addresses move. Clients behind a router need a check of their own", a)
	}
	return ok("%s, and is reachable: this subnet lets addresses move, unless the network has assigned this one to that machine", a)
}

// checkFloatingNames checks that this node advertises its floating address, and that its certificate is also valid for the other nodes'
// names, whose addresses it may take over.
func (c clientNameChecker) checkFloatingNames(ctx context.Context) (found []Finding) {
	isOwn := func(addr netip.Addr) bool {
		return slices.Contains(c.cfg.FloatingAddresses(), configs.FloatingAddress{Node: c.cfg.Node.ID, Address: addr})
	}
	st, _ := c.status(ctx) // after an error, the other nodes' names are not checked

	for _, l := range c.cfg.AdvertisedListeners {
		if !slices.ContainsFunc(c.cfg.Listeners, func(own configs.Listener) bool { return own.Name == l.Name && own.OnEveryInterface() }) {
			continue
		}

		if all := c.addressesOf(ctx, l.Address()); slices.ContainsFunc(all, func(addr netip.Addr) bool { return !isOwn(addr) }) {
			found = append(found, Finding{Severity: Warning,
				What: fmt.Sprintf("%s resolves to %v, and not only to this node's floating address", l, all),
				Why:  "clients that use another address wait for their own timeouts when this machine loses power",
				Next: "change DNS, or advertised_listeners; see " + floatingPage})
		}
		for _, n := range st.Nodes {
			if host, _, err := net.SplitHostPort(n.Kafka[l.Name]); err == nil && n.ID != c.cfg.Node.ID && l.Encrypted() {
				found = append(found, c.checkCertName(host, Warning, fmt.Sprintf("while this node holds the floating address of "+
					"node %d, a client that knows only that name cannot start", n.ID))...)
			}
		}
	}

	if found == nil {
		return ok("this node advertises its floating address")
	}
	return found
}

// checkCertName returns a finding if the listeners' certificate is not valid for host.
func (c clientNameChecker) checkCertName(host string, severity Severity, why string) []Finding {
	certs, err := tlsfiles.ReadCertificates(c.cfg.SSL.CertFile)
	if err != nil || certs[0].VerifyHostname(host) == nil { // certificateCheck reports the error
		return nil
	}
	return []Finding{{Severity: severity, What: fmt.Sprintf("%s is not valid for %s", c.cfg.SSL.CertFile, host), Why: why,
		Next: "add that name, as lockstep init renew --help says"}}
}

func (c clientNameChecker) checkBootstrapName(ctx context.Context) (found []Finding) {
	name := c.cfg.BootstrapName
	if slices.ContainsFunc(c.cfg.Listeners, configs.Listener.Encrypted) {
		found = c.checkCertName(name, Error, "a client that reaches this node by that name fails, and tries no other node")
	}

	listed := c.addressesOf(ctx, net.JoinHostPort(name, "0"))
	st, err := c.status(ctx)
	if err != nil {
		return append(found, unknown("run doctor again when the node runs", "%s resolves to %v; the members are not known", name, listed)...)
	}

	const change = "in DNS, point the name at every node with a broker, and at nothing else; see " + bootstrapPage
	unknownAddrs := slices.Clone(listed)
	for _, n := range st.Nodes {
		own := c.addressesOf(ctx, n.Raft)
		for _, advertised := range n.Kafka {
			own = append(own, c.addressesOf(ctx, advertised)...)
		}
		if len(n.Kafka) == 0 {
			continue
		}

		isOwn := func(addr netip.Addr) bool { return slices.Contains(own, addr) }
		unknownAddrs = slices.DeleteFunc(unknownAddrs, isOwn)
		if !slices.ContainsFunc(listed, isOwn) {
			found = append(found, Finding{Severity: Warning, What: fmt.Sprintf("%s resolves to %v, but not to node %d",
				name, listed, n.ID),
				Why: "an application that has only this name cannot start while the machines at those addresses are down", Next: change})
		}
	}
	if len(unknownAddrs) > 0 {
		found = append(found, Finding{Severity: Warning, What: fmt.Sprintf("%s resolves to %v, where no node with a broker is known", name, unknownAddrs),
			Why: "clients that try such an address first start late, or reach another cluster", Next: change})
	}

	if found == nil {
		return ok("%s resolves to every node with a broker", name)
	}
	return found
}
