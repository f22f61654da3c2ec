package setup

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/ops/yamlfile"
)

// ClientNames are the options that keep clients going while a machine is down.
type ClientNames struct {
	// Floating has [NAME=]ADDRESS for each node with a broker, in their order. A second round gives each the other IP version.
	Floating []string
	// BootstrapName resolves to all nodes.
	BootstrapName string
}

// clientNamesVersion is that of a Plan with ClientNames.
const clientNamesVersion = 4

const startFloating = "systemctl enable --now lockstep-floating"

// takeClientNames changes nothing for an option that is empty.
func (p *Plan) takeClientNames(c ClientNames) error {
	var withBroker []*Node
	for i := range p.Nodes {
		if n := &p.Nodes[i]; !n.Witness {
			withBroker = append(withBroker, n)
		}
	}
	if err := p.takeFloating(c.Floating, withBroker); err != nil {
		return err
	}

	if c.BootstrapName == "" {
		return nil
	}
	name, err := cleanHost(c.BootstrapName)
	if err != nil {
		return fmt.Errorf("--bootstrap-name: %w", err)
	}
	if _, err := netip.ParseAddr(name); err == nil {
		return errors.New("--bootstrap-name: an IP address reaches only one machine: write a DNS name")
	}
	if slices.ContainsFunc(p.Nodes, func(n Node) bool { return n.Name == name || n.Advertised == name }) {
		return fmt.Errorf("--bootstrap-name: %s will resolve to every node, so it cannot be the name of one machine: give that machine "+
			"another name, and pass the new name", name)
	}

	p.BootstrapName = name
	return nil
}

// takeFloating gives nodes their floating addresses.
func (p *Plan) takeFloating(entries []string, nodes []*Node) error {
	if len(entries) == 0 {
		return nil
	}
	if len(entries) != len(nodes) && len(entries) != 2*len(nodes) {
		return fmt.Errorf("--floating has %d addresses for %d nodes with a broker: write one for each, in their order", len(entries), len(nodes))
	}

	for _, n := range nodes {
		n.Floating = nil
		n.Advertised = ""
	}
	for i, entry := range entries {
		if err := p.addFloating(nodes[i%len(nodes)], entry); err != nil {
			return fmt.Errorf("--floating %q: %w", entry, err)
		}
	}
	return nil
}

func (p *Plan) addFloating(n *Node, entry string) error {
	name, text, named := strings.Cut(entry, "=")
	if !named {
		text = name
	}
	addr, err := configs.ParseFloatingIP(text)
	if err != nil {
		return fmt.Errorf("%w: write ADDRESS or NAME=ADDRESS", err)
	}
	if name, err = cleanHost(name); err != nil {
		return err
	}

	for _, other := range p.Nodes {
		switch {
		case kafkaconf.IsLoopback(other.Name):
			return errors.New("nodes on loopback addresses share a machine, so nothing could move: leave the option out")
		case other.Name == name, other.Name == addr.String():
			return fmt.Errorf("that is the machine of node %d, whose own address must not move: give the machines other names, or choose an "+
				"unused address", other.ID)
		case slices.Contains(other.Floating, addr), other.ID != n.ID && other.Advertised == name:
			return fmt.Errorf("node %d has it already: every node needs its own", other.ID)
		}
	}

	n.Floating = append(n.Floating, addr)
	n.Advertised = cmp.Or(n.Advertised, name)
	return nil
}

func (p *Plan) floats() bool {
	return slices.ContainsFunc(p.Nodes, func(n Node) bool { return n.Floating != nil })
}

func (p *Plan) hasClientNames() bool { return p.floats() || p.BootstrapName != "" }

// checkClientNames is for a Plan that has its listeners. given are the options of this command, without those of earlier ones.
func (p *Plan) checkClientNames(given ClientNames) error {
	switch {
	case !p.hasClientNames():
		return nil
	case p.floats() && p.Containers != nil:
		return errors.New("--floating needs nodes under systemd, and these run in containers: use --bootstrap-name")
	case p.floats() && !slices.ContainsFunc(p.Listeners, Listener.floats):
		return errors.New("--floating needs a listener on every interface, and the broker binds one: name it in --listeners, which opens it on all")
	case given.BootstrapName != "" && p.onlyKerberos():
		return errors.New("--bootstrap-name: clients can log in only with GSSAPI, and a Kerberos ticket for that name is valid at one broker only: " +
			"leave the option out, and list all nodes in the applications' bootstrap.servers")
	}

	p.Version = max(p.Version, clientNamesVersion)
	return p.checkQuorumHosts()
}

// onlyKerberos reports whether no listener takes a client without a GSSAPI login.
func (p *Plan) onlyKerberos() bool {
	for _, l := range p.Listeners {
		mechanisms := p.Shared.Of(l.Name).List("sasl.enabled.mechanisms")
		if !l.hasKerberos(p.Shared) || slices.ContainsFunc(mechanisms, func(m string) bool { return m != "GSSAPI" }) {
			return false
		}
	}
	return true
}

// hasKerberos reports whether a broker with these settings takes GSSAPI logins at the listener, which is Kafka's default.
func (l Listener) hasKerberos(settings kafkaconf.Properties) bool {
	mechanisms := settings.Of(l.Name).List("sasl.enabled.mechanisms")
	return configs.Authenticated(l.Protocol) && (len(mechanisms) == 0 || slices.Contains(mechanisms, "GSSAPI"))
}

// checkQuorumHosts refuses the client names that the existing broker needs for itself.
func (p *Plan) checkQuorumHosts() error {
	moving := p.sharedHosts()
	for _, n := range p.Nodes {
		for _, addr := range n.Floating {
			moving = append(moving, addr.String())
		}
	}

	for _, n := range p.Nodes {
		if err := refuseMovingHosts(n.QuorumHosts, moving); err != nil {
			return fmt.Errorf("%w, such as %s, restart the broker, and run this command again", err, n.Name)
		}
	}
	return nil
}

// refuseMovingHosts returns an error if a broker needs one of these hosts to start. Its node lets a floating address go while the
// broker is down, so the broker would never come back.
func refuseMovingHosts(needed kafkaconf.QuorumHosts, moving []string) error {
	key, host := needed.Among(moving)
	if key == "" {
		return nil
	}
	return fmt.Errorf("the broker's %s has %s for its controller or ZooKeeper. That name will resolve to other machines, and the "+
		"broker could not start again: give that setting a name that stays on its machine", key, host)
}

// floats reports whether the nodes bind the listener on every interface.
func (l Listener) floats() bool { return l.Bound.Everywhere() || kafkaconf.IsLoopback(l.Bound.Host) }

// renamed returns the host that a node advertises, in place of the one that it would without ClientNames.
func (p *Plan) renamed(n Node, l Listener, host string) string {
	switch {
	case n.Advertised != "" && l.floats():
		return n.Advertised
	case host == p.BootstrapName, slices.ContainsFunc(p.Nodes, func(other Node) bool { return other.Advertised == host }):
		return n.Name
	}
	return host
}

// sharedHosts returns the names by which clients may dial any node.
func (p *Plan) sharedHosts() (hosts []string) {
	if p.BootstrapName != "" {
		hosts = append(hosts, p.BootstrapName)
	}
	for _, n := range p.Nodes {
		if n.Advertised != "" {
			hosts = append(hosts, n.Advertised)
		}
	}
	return hosts
}

// floatingEntries returns floating.addresses.
func (p *Plan) floatingEntries() (entries []string) {
	for _, n := range p.Nodes {
		for _, addr := range n.Floating {
			entries = append(entries, configs.FloatingAddress{Node: n.ID, Address: addr}.String())
		}
	}
	return entries
}

func (p *Plan) setClientNames(d *yamlfile.Document) {
	if p.BootstrapName != "" {
		d.Set("bootstrap_name", p.BootstrapName)
	}
	if p.floats() {
		d.Set("floating.addresses", yamlfile.List(p.floatingEntries()...))
	}
}

const otherUsersNote = "A floating or bootstrap name will resolve to other machines. Before you change DNS, run lockstep doctor on " +
	"each machine, and give another name to everything else that is reached by it, such as SSH or a Schema Registry."

// clientNameNotes says what DNS must have.
func (p *Plan) clientNameNotes(nodes ...Node) (notes []string) {
	for _, n := range nodes {
		if _, err := netip.ParseAddr(n.Advertised); n.Advertised != "" && err != nil {
			notes = append(notes, fmt.Sprintf("Let %s resolve to %s once node %d runs, and lockstep doctor on another machine reaches that address. "+
				"Until then it must resolve to %s.", n.Advertised, n.Floating[0], n.ID, n.Name))
		}
	}
	if p.BootstrapName != "" {
		notes = append(notes, fmt.Sprintf("Once a node has joined, add its address to those of %s in DNS. lockstep doctor checks that.", p.BootstrapName))
	}
	if p.hasClientNames() && slices.ContainsFunc(nodes, p.isFirst) {
		notes = append(notes, otherUsersNote)
	}
	return notes
}

// startFloating shows the command that follows init install on a machine with a floating address.
func (w *page) startFloating(n Node) {
	if n.Floating != nil {
		w.command(startFloating)
	}
}
