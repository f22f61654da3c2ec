package setup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/ops/kafkaconf"
)

// Names of the listeners that init adds to the brokers.
const (
	ownListener       = "LOCKSTEP"
	anonymousListener = "LOCKSTEP_ANONYMOUS"
)

const keyAuthorizer = "authorizer.class.name"

// takeListeners decides which of the broker's listeners the nodes take over, and where the
// brokers listen afterwards. It returns notes for the operator.
func (p *Plan) takeListeners(b *Broker, o Options) (notes []string, err error) {
	all, controllers, err := b.Settings.Listeners()
	if err != nil {
		return nil, err
	}
	p.Controllers = controllersOnLoopback(b.Settings, controllers)
	p.QuorumPorts = quorumPorts(b.Settings, controllers)
	if p.Moved {
		p.Nodes[0].QuorumHosts = b.Settings.QuorumHosts()
	}
	for _, name := range o.Listeners {
		if kafkaconf.Find(all, name) == nil {
			return nil, fmt.Errorf("--listeners %q: the broker has no such listener for clients, only %s", name, names(all))
		}
	}
	secured := isSecured(b, all)
	for _, l := range all {
		taken := Listener{Listener: l}
		take := slices.ContainsFunc(o.Listeners, func(name string) bool { return strings.EqualFold(name, l.Name) })
		if len(o.Listeners) == 0 {
			// A node's listener is reachable from other machines, so a private listener is restricted, or else closed.
			hidden := kafkaconf.IsLoopback(l.Bound.Host) && !kafkaconf.IsLoopback(p.Nodes[0].Name)
			take = !hidden || !secured || needsLogin(b, taken)
			if hidden {
				taken.Allowed = []string{configs.AllowCluster}
			} else if host, _ := cleanHost(l.Bound.Host); isPrivate(host) {
				taken.Allowed = append([]string{configs.AllowCluster}, privateNetworks...)
			}
		}
		if take && len(o.Listeners) > 0 && p.floats() && !taken.floats() {
			taken.Advertised = cmp.Or(l.Advertised, l.Bound)
			taken.Bound.Host = ""
		}
		if take {
			p.Listeners = append(p.Listeners, taken)
		} else {
			notes = append(notes, fmt.Sprintf("The listener %q at %s is closed by the migration. To keep it, on all machines and open to "+
				"the network, name it in --listeners.", l.Name, l.Bound))
		}
	}
	if len(p.Listeners) == 0 {
		return nil, fmt.Errorf("the broker listens only on loopback, without a login, and the clients of a cluster must reach all machines: --listeners %s opens that to the network", names(all))
	}
	if err := p.chooseSecurity(b); err != nil {
		return nil, err
	}
	moved, err := p.movedInterfaces(b, len(o.Listeners) > 0)
	if err != nil {
		return nil, err
	}
	if p.bridged() {
		p.publish(b.Container)
	}
	return slices.Concat(notes, moved, p.privateNotes()), p.choosePorts(slices.Concat(all, controllers), o.PortOffset)
}

// movedInterfaces returns notes on listeners that are bound to a specific interface other than that of node 1's name. New nodes
// bind them to their own names, which may expose them. If such a listener has no authentication although the broker has users,
// the network was its only protection, so the operator must have listed it in --listeners (chosen).
func (p *Plan) movedInterfaces(b *Broker, chosen bool) (notes []string, err error) {
	first := p.Nodes[0].Name
	for _, l := range p.Listeners {
		host, _ := cleanHost(l.Bound.Host)
		if kafkaconf.IsLoopback(first) || l.Bound.Everywhere() || kafkaconf.IsLoopback(l.Bound.Host) || host == first {
			continue
		}
		what := fmt.Sprintf("is bound to the interface of %s. New nodes bind it to their own names, and it is open to all who reach those", l.Bound.Host)
		if !needsLogin(b, l) && p.User != "" && !chosen {
			return nil, fmt.Errorf("the listener %q needs no login, and %s: if it is private, name the machines by their addresses in its network, "+
				"or leave it out of --listeners, which closes it; to open it, name it in --listeners", l.Name, what)
		}
		if l.Allowed != nil {
			continue
		}
		notes = append(notes, fmt.Sprintf("The listener %q %s. If it is private, correct listeners and advertised_listeners in their %s before you start them.", l.Name, what, configFile))
	}
	return notes, nil
}

func names(listeners []kafkaconf.Listener) string {
	var all []string
	for _, l := range listeners {
		all = append(all, shellWord(l.Name))
	}
	return strings.Join(all, ",")
}

// controllersOnLoopback binds the controller listener to loopback if the quorum only dials it there. The dialed address must not
// change.
func controllersOnLoopback(settings kafkaconf.Properties, controllers []kafkaconf.Listener) []kafkaconf.Listener {
	if len(controllers) == 0 || !controllers[0].Bound.Everywhere() {
		return controllers
	}
	first := &controllers[0]
	dialled := settings.List("controller.quorum.voters")
	if first.Advertised.Port != 0 {
		dialled = append(dialled, first.Advertised.String())
	}
	if len(dialled) == 0 {
		return controllers // it advertises the machine's name
	}
	dialled = append(dialled, settings.List("controller.quorum.bootstrap.servers")...)
	for _, host := range []string{"localhost", "127.0.0.1", "::1"} {
		at := kafkaconf.Endpoint{Host: host, Port: first.Bound.Port}
		if !slices.ContainsFunc(dialled, func(addr string) bool { return addr[strings.Index(addr, "@")+1:] != at.String() }) {
			first.Bound = at
		}
	}
	return controllers
}

// tlsSettings must be the same on all TLS listeners, because a node has one set of them.
var tlsSettings = []string{"ssl.keystore.location", "ssl.keystore.certificate.chain"}

func (p *Plan) chooseSecurity(b *Broker) error {
	p.ClientAuth = configs.ClientAuthNone
	secured := b.Settings[keyAuthorizer] != ""
	var first *Listener
	for i := range p.Listeners {
		l := &p.Listeners[i]
		secured = secured || configs.Authenticated(l.Protocol)
		if strings.HasPrefix(l.Name, ownListener) {
			return fmt.Errorf("the broker has a listener %q: it is already behind a node, or that listener needs another name", l.Name)
		}
		if !configs.Encrypted(l.Protocol) {
			continue
		}
		if first == nil {
			first = l
			p.ClientAuth = b.Settings.ClientAuth(l.Listener)
		}
		compared := tlsSettings
		if p.ClientAuth != configs.ClientAuthNone {
			secured = true
			compared = slices.Concat(tlsSettings, []string{"ssl.truststore.location", "ssl.truststore.certificates"})
		}
		one := b.Settings.Of(first.Name)
		other := b.Settings.Of(l.Name)
		if b.Settings.ClientAuth(l.Listener) != p.ClientAuth || slices.ContainsFunc(compared, func(key string) bool { return one[key] != other[key] }) {
			return fmt.Errorf("the listeners %q and %q differ in their certificates or in ssl.client.auth, and a node has one setting for all: choose with --listeners", first.Name, l.Name)
		}
	}
	if !secured {
		return nil
	}
	if !b.HasFile {
		return errors.New("the broker has users, and does not report its super.users and its JAAS settings: pass its server.properties " +
			"as --broker-config")
	}
	// The random suffix prevents a clash with a client's name, because this user becomes a super user.
	p.User = "lockstep-" + secret()[:12]
	return nil
}

// choosePorts assigns the brokers' new loopback ports. It reuses none of the broker's current ports, or a client of a closed
// listener would bypass the node.
func (p *Plan) choosePorts(old []kafkaconf.Listener, offset int) error {
	taken := map[int]string{p.RaftPort: "--raft-port", p.AdminPort: "--admin-port"}
	if len(taken) < 2 {
		return errors.New("--raft-port and --admin-port are the same")
	}
	for _, l := range old {
		if flag := taken[l.Bound.Port]; flag != "" {
			return fmt.Errorf("the broker's listener %q has port %d: choose another %s", l.Name, l.Bound.Port, flag)
		}
		taken[l.Bound.Port] = ""
	}
	next := func(port int) int {
		port += offset
		for ; ; port++ {
			if port > 65535 || port < 1024 {
				port = 1024 + (port+65536)%(65536-1024)
			}
			if _, used := taken[port]; !used && !slices.Contains(p.QuorumPorts, port) {
				taken[port] = ""
				return port
			}
		}
	}
	first := p.Listeners[0].Bound.Port
	if p.bridged() && p.Containers.Broker.HasFixedPort() {
		p.OwnPort = first // at an address of its own
		return nil
	}
	if p.User == "" {
		p.OwnPort = next(first) // all clients go there too
		return nil
	}
	for i := range p.Listeners {
		if l := &p.Listeners[i]; l.Protocol != configs.ProtocolSSL || p.certified() == nil || l == p.certified() {
			l.BrokerPort = next(l.Bound.Port)
		}
	}
	p.OwnPort = next(first)
	if p.certified() != nil && p.ClientAuth == configs.ClientAuthRequested {
		p.AnonymousPort = next(first)
	}
	return nil
}

// nodeName returns the listener's name on the nodes.
func (l Listener) nodeName() string { return brokersettings.NodeListenerName(l.Name) }

// addresses returns a listener's bind and advertised address on a node. Node 1 keeps the broker's addresses if other machines can
// use them. A listener that was bound to one interface is not widened to all.
func (p *Plan) addresses(n Node, l Listener) (bound, advertised kafkaconf.Endpoint) {
	bound, advertised = p.fixedAddresses(n, l)
	advertised.Host = p.renamed(n, l, advertised.Host)
	return bound, advertised
}

// fixedAddresses is addresses without ClientNames.
func (p *Plan) fixedAddresses(n Node, l Listener) (bound, advertised kafkaconf.Endpoint) {
	bound = kafkaconf.Endpoint{Host: n.bind(), Port: l.Bound.Port}
	advertised = kafkaconf.Endpoint{Host: n.Name, Port: l.published()}
	oneMachine := kafkaconf.IsLoopback(n.Name)
	if !oneMachine && !l.Bound.Everywhere() && !kafkaconf.IsLoopback(l.Bound.Host) {
		bound.Host = n.Name
		if p.isFirst(n) {
			bound.Host = l.Bound.Host
		}
	}
	if !p.isFirst(n) {
		return bound, advertised
	}
	old := cmp.Or(l.Advertised, l.Bound)
	host, err := cleanHost(old.Host)
	if err == nil && (!oneMachine && !kafkaconf.IsLoopback(host) || host == "localhost" && n.Name == "127.0.0.1") {
		advertised = kafkaconf.Endpoint{Host: host, Port: old.Port}
	}
	return bound, advertised
}

// clientHosts returns the names that clients get for a node's TLS listeners.
func (p *Plan) clientHosts(n Node) (hosts []string) {
	for _, l := range p.Listeners {
		if _, advertised := p.addresses(n, l); configs.Encrypted(l.Protocol) && !slices.Contains(hosts, advertised.Host) {
			hosts = append(hosts, advertised.Host)
		}
	}
	for _, host := range p.sharedHosts() {
		if !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
