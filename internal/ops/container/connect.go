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

// connect ties the broker's service and the node's together. It names no other service, because the project's next release may
// not have it.
func (b *Broker) connect(p *project, m Move) {
	node := p.Services[NodeService]
	s := p.Services[b.Service]

	s.DependsOn = b.onNode()
	if b.startsFirst() {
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
	s.relay(m)
	node.mirror(m)
}

// onNode makes whatever starts the broker start the node too.
func (b *Broker) onNode() map[string]any {
	if b.startsFirst() {
		return map[string]any{}
	}
	return map[string]any{NodeService: condition(types.ServiceConditionStarted)}
}

// setNetworks adds the node to the broker's networks, under the broker's names. The engine resolves only the names of running
// containers, and applications must bootstrap while the broker is down.
func (b *Broker) setNetworks(p *project, m Move) {
	p.Networks[privateNetwork] = resource{Internal: true} // the broker keeps its gateway
	ofNode := map[string]Network{privateNetwork: {Aliases: []string{nodeHost}}}
	ofBroker := map[string]Network{privateNetwork: {Aliases: []string{BrokerHost}}}

	var shared []string
	for name, place := range b.Networks {
		place.Aliases = distinct(slices.Concat(place.Aliases, b.Names, b.containerName())...)
		shared = append(shared, place.Aliases...)

		ofBroker[name] = Network{}
		if len(b.Files) == 0 {
			ofBroker[name] = place
		}

		ofNode[name] = Network{Aliases: place.Aliases}
		if b.Project.owns(name) { // other projects may use the machine's name
			own := b.Project.nodeAddresses(name)
			own.Aliases = distinct(append([]string{m.Alias}, place.Aliases...)...)
			ofNode[name] = own
		}
	}

	s := p.Services[b.Service]
	s.Networks = ofBroker
	p.Services[NodeService].Networks = ofNode

	// In the broker's container a name that it binds or dials must not lead to the node. The engine sees to that only for the
	// host name.
	for _, name := range distinct(shared...) {
		if name != b.Hostname && !slices.Contains(b.hosts, name) && b.usesItself(name, m) {
			s.ExtraHosts = append(s.ExtraHosts, name+":127.0.0.1")
		}
	}

	// With two networks, the image's scripts may advertise the private address to JMX clients.
	if b.Env["KAFKA_JMX_PORT"] != "" && b.Env["KAFKA_JMX_HOSTNAME"] == "" {
		s.Environment["KAFKA_JMX_HOSTNAME"] = &b.Service
	}
}

// usesItself reports whether the moved broker still has an address with one of its names.
func (b *Broker) usesItself(name string, m Move) bool {
	texts := []string{b.startLine(), m.Lines[kafkaconf.KeyListeners], m.Lines[kafkaconf.KeyAdvertised]}

	settings, _ := b.Settings() // then the variables tell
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

// containerName returns the name that Compose makes up for the broker's container, if it does.
func (b *Broker) containerName() []string {
	if len(b.Files) == 0 || b.Project.model.Services[b.Service].ContainerName != "" {
		return nil
	}
	return []string{b.Project.Name + "-" + b.Service + "-1"}
}

// splitPorts returns the ports that the node publishes, and those that the broker keeps.
func (b *Broker) splitPorts(m Move) (ofNode, kept []Port) {
	ofNode = m.ownPorts()
	kept = slices.Clone(b.Ports)
	for _, l := range m.Listeners {
		old := slices.DeleteFunc(slices.Clone(kept), func(p Port) bool { return !p.Is(l.Port) })
		kept = slices.DeleteFunc(kept, func(p Port) bool { return p.Is(l.Port) })
		if l.Private || b.Published(l.Port).Port == 0 {
			// Mappings to other ports of the machine stay.
			old = append(slices.DeleteFunc(old, func(p Port) bool { return p.Published == "" || p.Published == l.port().Published }), l.port())
		}
		ofNode = append(ofNode, old...)
	}
	return ofNode, kept
}

func (b *Broker) movePorts(p *project, m Move) {
	ofNode, kept := b.splitPorts(m)
	p.Services[NodeService].Ports = ofNode

	s := p.Services[b.Service]
	if len(b.Files) > 0 {
		s.NetworkMode = reset()
		s.Ports = replaced(append([]Port{}, kept...))
	} else if len(kept) > 0 {
		s.Ports = kept
	}
}

// relay makes lockstep relay the broker's entrypoint. It forwards the broker's old ports to the node.
func (s *service) relay(m Move) {
	flags := []string{"--to", nodeHost, "--beside", m.Broker.At.String(), "--list-port", strconv.Itoa(relay.ListPort)}
	for _, l := range m.Listeners {
		at := kafkaconf.Endpoint{Port: l.Port}
		if l.Loopback {
			at.Host = "127.0.0.1"
		}
		flags = append(flags, "--listen", at.String())
	}

	s.Entrypoint = slices.Concat([]string{relayProgram, "relay"}, flags, []string{"--"})
	s.Volumes = append(s.Volumes, m.relayMount())
}

// mirror makes lockstep mirror the node's entrypoint. The broker's names lead to both containers, so both must have all ports.
func (s *service) mirror(m Move) {
	var own []string
	for _, port := range m.OwnPorts {
		own = append(own, strconv.Itoa(port))
	}
	for _, l := range m.Listeners {
		own = append(own, strconv.Itoa(l.Port))
	}

	list := kafkaconf.Endpoint{Host: BrokerHost, Port: relay.ListPort}
	s.Entrypoint = []string{relayProgram, "mirror", "--list", list.String(), "--except", strings.Join(distinct(own...), ","), "--", "lockstep"}
	s.Volumes = append(s.Volumes, m.relayMount())
}

func (m Move) relayMount() Mount {
	return Mount{Type: bind, Source: m.Relay, Target: relayProgram, ReadOnly: true}
}
