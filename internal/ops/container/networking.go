package container

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/ops/relay"
)

// linkServices sets up the dependency, networks, ports and relay between the broker's service and the node's. The override must mention no
// other service, because the user may later remove that service from the project.
func (b *Broker) linkServices(p *project, m Migration) {
	node := p.Services[NodeService]
	s := p.Services[b.Service]

	s.DependsOn = b.dependencyOnNode()
	if b.mustStartFirst() {
		node.DependsOn = map[string]any{b.Service: condition(types.ServiceConditionStarted)}
	}
	if b.Project.model != nil {
		node.Profiles = b.Project.model.Services[b.Service].Profiles
	}
	if b.HostNetwork {
		return
	}

	b.setNetworks(p, m)
	b.movePorts(p, m)
	s.addRelay(m)
	node.addMirror(m)
}

// dependencyOnNode returns the broker's depends_on, which makes Compose start the node whenever it starts the broker.
func (b *Broker) dependencyOnNode() map[string]any {
	if b.mustStartFirst() {
		return map[string]any{}
	}
	return map[string]any{NodeService: condition(types.ServiceConditionStarted)}
}

// setNetworks adds the node to the broker's networks, with the broker's names as aliases. Applications need these aliases to bootstrap
// while the broker is down, because Docker resolves only the names of running containers.
func (b *Broker) setNetworks(p *project, m Migration) {
	p.Networks[privateNetwork] = resource{Internal: true} // an internal network leaves the broker's default gateway unchanged
	nodeSide := map[string]Network{privateNetwork: {Aliases: []string{nodeHost}}}
	brokerSide := map[string]Network{privateNetwork: {Aliases: []string{BrokerHost}}}

	var shared []string
	for name, attachment := range b.Networks {
		attachment.Aliases = distinct(slices.Concat(attachment.Aliases, b.Names, b.containerName())...)
		shared = append(shared, attachment.Aliases...)

		brokerSide[name] = Network{}
		if len(b.ComposeFiles) == 0 {
			brokerSide[name] = attachment
		}

		nodeSide[name] = Network{Aliases: attachment.Aliases}
		if b.Project.createsNetwork(name) { // in an external network, the machine's name as an alias would affect other projects
			addrs := b.Project.nodeAddresses(name)
			addrs.Aliases = distinct(append([]string{m.Alias}, attachment.Aliases...)...)
			nodeSide[name] = addrs
		}
	}

	s := p.Services[b.Service]
	s.Networks = brokerSide
	p.Services[NodeService].Networks = nodeSide

	// Inside the broker's container, a name that the broker binds or dials must not resolve to the node. Docker guarantees this only
	// for the container's host name.
	for _, name := range distinct(shared...) {
		if name != b.Hostname && !slices.Contains(b.extraHostNames, name) && b.refersToItself(name, m) {
			s.ExtraHosts = append(s.ExtraHosts, name+":127.0.0.1")
		}
	}

	// Pin the JMX host name. The broker now has two networks, and the image's scripts might advertise its private address.
	if b.Env["KAFKA_JMX_PORT"] != "" && b.Env["KAFKA_JMX_HOSTNAME"] == "" {
		s.Environment["KAFKA_JMX_HOSTNAME"] = &b.Service
	}
}

// refersToItself reports whether the migrated broker's command, settings or variables still contain an address with this host name.
func (b *Broker) refersToItself(name string, m Migration) bool {
	texts := []string{b.startLine(), m.NewSettings[kafkaconf.KeyListeners], m.NewSettings[kafkaconf.KeyAdvertised]}

	settings, _ := b.Settings() // after an error, only the variables are searched
	_, controllers, _ := settings.Listeners()
	for _, l := range controllers {
		texts = append(texts, l.Bound.String(), l.Advertised.String())
	}
	for _, values := range []map[string]string{settings, b.Env} {
		for key, value := range values {
			if !strings.HasSuffix(strings.ToLower(key), kafkaconf.KeyListeners) {
				texts = append(texts, value)
			}
		}
	}

	address := regexp.MustCompile(`(^|[^\w.-])` + regexp.QuoteMeta(strings.ToValidUTF8(name, "")) + `:\d`)
	return slices.ContainsFunc(texts, address.MatchString)
}

// containerName returns the name that Compose generates for the broker's container, or nil if the user chose the name.
func (b *Broker) containerName() []string {
	if len(b.ComposeFiles) == 0 || b.Project.model.Services[b.Service].ContainerName != "" {
		return nil
	}
	return []string{b.Project.Name + "-" + b.Service + "-1"}
}

// splitPorts returns the ports that the node publishes, and those that the broker keeps.
func (b *Broker) splitPorts(m Migration) (nodeSide, kept []Port) {
	nodeSide = m.additionalPortMappings()
	kept = slices.Clone(b.Ports)
	for _, l := range m.Listeners {
		old := slices.DeleteFunc(slices.Clone(kept), func(p Port) bool { return !p.TargetsTCP(l.Port) })
		kept = slices.DeleteFunc(kept, func(p Port) bool { return p.TargetsTCP(l.Port) })
		if l.IsPrivate || b.PublishedAddress(l.Port).Port == 0 {
			// Keep the mappings that publish this listener on other host ports.
			old = append(slices.DeleteFunc(old, func(p Port) bool { return p.Published == "" || p.Published == l.portMapping().Published }), l.portMapping())
		}
		nodeSide = append(nodeSide, old...)
	}
	return nodeSide, kept
}

func (b *Broker) movePorts(p *project, m Migration) {
	nodeSide, kept := b.splitPorts(m)
	p.Services[NodeService].Ports = nodeSide

	s := p.Services[b.Service]
	if len(b.ComposeFiles) > 0 {
		s.NetworkMode = resetTag()
		s.Ports = overrideTag(append([]Port{}, kept...))
	} else if len(kept) > 0 {
		s.Ports = kept
	}
}

// addRelay sets the broker's entrypoint to lockstep relay, which forwards the broker's old ports to the node.
func (s *service) addRelay(m Migration) {
	flags := []string{"--to", nodeHost, "--beside", m.Broker.Address.String(), "--list-port", strconv.Itoa(relay.ListPort)}
	for _, l := range m.Listeners {
		at := kafkaconf.Endpoint{Port: l.Port}
		if l.IsLoopback {
			at.Host = "127.0.0.1"
		}
		flags = append(flags, "--listen", at.String())
	}

	s.Entrypoint = slices.Concat([]string{mountedBinary, "relay"}, flags, []string{"--"})
	s.Volumes = append(s.Volumes, m.relayMount())
}

// addMirror sets the node's entrypoint to lockstep mirror, which forwards the broker's other ports, such as JMX, to the broker. The
// broker's names resolve to both containers, so both must accept connections on all ports.
func (s *service) addMirror(m Migration) {
	var nodePorts []string
	for _, port := range m.AdditionalPorts {
		nodePorts = append(nodePorts, strconv.Itoa(port))
	}
	for _, l := range m.Listeners {
		nodePorts = append(nodePorts, strconv.Itoa(l.Port))
	}

	list := kafkaconf.Endpoint{Host: BrokerHost, Port: relay.ListPort}
	s.Entrypoint = []string{mountedBinary, "mirror", "--list", list.String(), "--except", strings.Join(distinct(nodePorts...), ","), "--", "lockstep"}
	s.Volumes = append(s.Volumes, m.relayMount())
}

func (m Migration) relayMount() Mount {
	return Mount{Type: bind, Source: m.BinaryPath, Target: mountedBinary, ReadOnly: true}
}
