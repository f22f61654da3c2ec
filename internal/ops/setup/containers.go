package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
)

// Containers is the part of a Plan for machines that run their broker and node with Docker Compose.
type Containers struct {
	Broker *container.Broker `json:"broker"`
	Image  string            `json:"image"` // the nodes'
	// BrokerImage is the image of new brokers. Empty means the first broker's image.
	BrokerImage string `json:"broker_image,omitempty"`
	// JAAS is the text of the first broker's JAAS file.
	JAAS string `json:"jaas,omitempty"`
	// Aliased is true if each machine's name is a network alias of its node's container. Other containers then reach the node
	// without leaving their network, where the host's firewall could block them.
	Aliased bool `json:"aliased,omitempty"`

	// These only concern the existing broker.
	records   container.Storage
	settings  kafkaconf.Properties
	clusterID string
	source    Source
}

// readContainer reads the broker from a Compose file, or from the output of docker inspect.
func readContainer(ctx context.Context, s Source, raw []byte) (*Broker, error) {
	source := container.Source{File: s.File, Raw: raw, Service: s.Service}
	if !s.Offline {
		source.Engine = s.Engine
	}
	c, err := container.Read(ctx, source)
	if err != nil {
		return nil, err
	}
	written, err := c.Settings()
	if err != nil {
		return nil, err
	}
	b, err := newBroker(written, c.ProviderInputs())
	b.java = c.JavaProperties()
	b.Container = c
	if err == nil && c.Kind() != "" {
		err = b.setKind(c.Kind())
	}
	if c.Project.EngineErr != nil {
		b.notes = append(b.notes, fmt.Sprintf("The engine was not asked, so the image is only known by its name: %v.", c.Project.EngineErr))
	}
	return b, err
}

// reached returns where this machine reaches a listener of the broker. Its port is 0 if nowhere.
func (b *Broker) reached(ctx context.Context, l kafkaconf.Listener) kafkaconf.Endpoint {
	at := l.Bound
	if b.Container != nil && !b.Container.HostNetwork {
		at = b.Container.ReachableAddress(ctx, at.Port)
	}
	if at.Everywhere() {
		at.Host = "127.0.0.1"
	}
	return at
}

// bridged reports whether a node and its broker each have a network namespace of their own.
func (p *Plan) bridged() bool { return p.Containers != nil && !p.Containers.Broker.HostNetwork }

// takeContainer prepares the plan for a broker in a container, and translates its paths and addresses to the host's.
func (p *Plan) takeContainer(b *Broker, o Options) (notes []string, err error) {
	c := b.Container
	if c == nil {
		if o.BrokerImage != "" {
			return nil, errors.New("--broker-image is for a broker in a container: leave it out")
		}
		return nil, nil
	}
	if b.Kind != c.Kind() {
		return nil, fmt.Errorf("the broker is of the kind %s, and init does not know how to change the address in its image %s: see docs/start/systemd.md#configure-a-cluster-by-hand", b.Kind, c.Image)
	}
	p.Version = privateVersion
	p.Containers = &Containers{Broker: c, Image: o.Image, BrokerImage: cmp.Or(o.BrokerImage, container.DefaultImage), settings: b.Settings, clusterID: b.ClusterID,
		source: o.Source}
	if o.BrokerImage != "" && o.BrokerImage == c.Image {
		p.Containers.BrokerImage = ""
	}
	if p.Moved {
		if p.Containers.records, notes, err = c.Storage(b.Settings); err != nil {
			return nil, err
		}
		if advice := c.OverrideAdvice(); advice != "" {
			notes = append(notes, advice)
		}
		if line := c.EnvLine(); line != "" {
			notes = append(notes, fmt.Sprintf("%s adds %s to the project's .env. Without that line clients "+
				"bypass the node.", container.MoveScript, line))
		}
		if len(c.ComposeFiles) > 0 {
			notes = append(notes, "After each change to the project's files, run lockstep init update before docker compose up.")
		}
	}
	for key, file := range b.Settings {
		if strings.HasSuffix(key, "store.location") {
			b.Settings[key] = cmp.Or(c.HostPath(file), file)
		}
	}
	if c.HostNetwork {
		return notes, nil
	}
	if first := p.Nodes[0].Name; kafkaconf.IsLoopback(first) {
		return nil, fmt.Errorf("in a container %s is that container itself: write the names by which the machines reach each other", first)
	}
	for flag, port := range map[string]int{"--raft-port": p.RaftPort, "--admin-port": p.AdminPort} {
		if service := c.ServicePublishing(port); service != "" {
			return nil, fmt.Errorf("the service %q publishes port %d: choose another %s", service, port, flag)
		}
	}
	around, err := c.CheckOtherServices(b.Settings)
	return append(notes, around...), errors.Join(err, forgetAddresses(b))
}

// forgetAddresses removes the container's own IP addresses from its listeners. They do not restrict access, and a new container
// gets different ones.
func forgetAddresses(b *Broker) error {
	clients, controllers, err := b.Settings.Listeners()
	for i := range clients {
		l := &clients[i]
		l.Advertised = cmp.Or(l.Advertised, l.Bound)
		if l.Advertised.Everywhere() {
			l.Advertised.Host = b.Container.Service // Kafka then names its container, which only other containers know
		}
		if !kafkaconf.IsLoopback(l.Bound.Host) {
			l.Bound.Host = ""
		}
	}
	for i := range controllers {
		for _, at := range []*kafkaconf.Endpoint{&controllers[i].Bound, &controllers[i].Advertised} {
			if addr, err := netip.ParseAddr(at.Host); err == nil && !addr.IsLoopback() && !addr.IsUnspecified() {
				at.Host = b.Container.Service
			}
		}
	}
	b.Settings.SetListeners(slices.Concat(clients, controllers))
	return err
}

// publish assigns each listener a host port, and an advertised address that every machine can resolve. A listener that was not
// reachable from other machines stays private.
func (p *Plan) publish(c *container.Broker) {
	first := p.Nodes[0].Name
	aliased := false
	blocked := false
	for i := range p.Listeners {
		l := &p.Listeners[i]
		var hosts []string
		for _, mapped := range c.Ports {
			if mapped.TargetsTCP(l.Bound.Port) && !kafkaconf.IsLoopback(l.Bound.Host) && !kafkaconf.IsLoopback(mapped.HostIP) {
				hosts = append(hosts, mapped.HostIP)
			}
		}
		l.Allowed = nil
		if !slices.ContainsFunc(hosts, func(host string) bool { return !isPrivate(host) }) {
			l.Allowed = []string{configs.AllowCluster, configs.AllowLocal}
		}
		if l.Allowed != nil && hosts != nil {
			l.Allowed = append(l.Allowed, privateNetworks...)
		}
		l.Published = c.PublishedAddress(l.Bound.Port).Port
		if l.Published == 0 {
			l.Published = p.freePort(c, l.Bound.Port)
		}
		// A name without a dot only resolves in Docker's DNS, or through /etc/hosts.
		old := l.Advertised.Host
		near := c.IsKnownAs(old) || old != first && !strings.ContainsAny(old, ".:") && !kafkaconf.IsLoopback(old)
		if near || kafkaconf.IsLoopback(old) || strings.HasSuffix(old, ".docker.internal") {
			l.Advertised = kafkaconf.Endpoint{Host: first, Port: l.Published}
		}
		aliased = aliased || near
		blocked = blocked || !kafkaconf.IsLoopback(old) && l.Published != l.Bound.Port
	}
	// No alias if a service uses a machine's name: it may want another port of the host, and would reach the node.
	p.Containers.Aliased = aliased && !blocked && !slices.ContainsFunc(p.Nodes, func(n Node) bool { return c.MentionsHost(n.Name) })
}

// freePort returns the first port, starting at own, that is neither published nor in use on the first machine.
func (p *Plan) freePort(c *container.Broker, own int) (port int) {
	for port = own; port < 65535; port++ {
		taken := slices.ContainsFunc(p.Listeners, func(l Listener) bool { return l.Published == port || port != own && l.Bound.Port == port })
		if inUse := p.Containers.source.InUse; inUse != nil {
			taken = taken || inUse(port)
		}
		if !taken && c.ServicePublishing(port) == "" && port != p.RaftPort && port != p.AdminPort {
			break
		}
	}
	return port
}

// takeLogins copies the first broker's JAAS file for the new brokers, checks their image, and returns notes for the operator.
func (p *Plan) takeLogins(b *Broker) (notes []string, err error) {
	c := p.Containers
	if c == nil {
		return nil, nil
	}
	if slices.ContainsFunc(p.Listeners, func(l Listener) bool { return strings.HasPrefix(l.Protocol, "SASL") }) {
		if c.JAAS, err = c.Broker.JAAS(); err != nil {
			return nil, fmt.Errorf("the new brokers need the JAAS file of the broker: %w", err)
		}
		if c.Broker.HasUnknownSASLSettings() {
			notes = append(notes, "Bitnami's script writes the logins, and only the running container shows them. Run init again without "+
				"--offline, or the new brokers will not have these logins.")
		}
	}
	if b.Settings["zookeeper.connect"] != "" {
		notes = append(notes, "What a tool changes in ZooKeeper itself, as with --zookeeper, reaches only the first broker. Use --bootstrap-server.")
	}
	more, err := c.Broker.CheckImage(c.BrokerImage, p.User != "")
	return append(notes, more...), err
}
