package configs

import (
	"slices"
	"strings"
)

// SecurityProtocol returns what the listener speaks: its entry in
// listener_security_protocol_map, or else its name if that is a protocol's, as in Kafka.
func (l Listener) SecurityProtocol() string {
	switch {
	case l.Protocol != "":
		return l.Protocol
	case slices.Contains(protocols, l.Name):
		return l.Name
	}
	return ProtocolPlaintext
}

// Encrypted reports whether the listener uses TLS.
func (l Listener) Encrypted() bool { return Encrypted(l.SecurityProtocol()) }

// Authenticated reports whether clients must authenticate with SASL.
func (l Listener) Authenticated() bool { return Authenticated(l.SecurityProtocol()) }

// splitMapping reads NAME:PROTOCOL. As in Kafka, case does not matter.
func splitMapping(entry string) (name, protocol string) {
	name, protocol, _ = strings.Cut(strings.ToUpper(entry), ":")
	return strings.TrimSpace(name), strings.TrimSpace(protocol)
}

// withProtocols returns listeners with the protocols that the map gives them.
func (c Config) withProtocols(listeners []Listener) []Listener {
	listeners = slices.Clone(listeners)
	for _, entry := range c.ListenerProtocols {
		name, protocol := splitMapping(entry)
		for i := range listeners {
			if listeners[i].Name == name {
				listeners[i].Protocol = protocol
			}
		}
	}
	return listeners
}

func (c Config) hasListener(name string) bool {
	return slices.ContainsFunc(c.Listeners, func(l Listener) bool { return l.Name == name })
}

// validateProtocolMap, unlike Kafka, rejects an unknown listener name: a typo would leave the intended listener plaintext.
func (c Config) validateProtocolMap(p *problems) {
	const key = "listener_security_protocol_map"
	seen := map[string]bool{}
	for _, entry := range c.ListenerProtocols {
		switch name, protocol := splitMapping(entry); {
		case !slices.Contains(protocols, protocol):
			p.add(key, entry, "not a listener's name with a protocol", "write NAME:PROTOCOL, with one of "+strings.Join(protocols, ", "))
		case seen[name]:
			p.add(key, entry, "this name is mapped twice", "keep one of the two")
		case name != protocol && !c.hasListener(name):
			p.add(key, entry, "no listener has this name", "use the names of listeners")
		default:
			seen[name] = true
		}
	}
}

// ServerFor returns the broker address for the clients of one of the node's listeners, or "" for the default.
func (b Broker) ServerFor(listener string) string {
	for _, l := range b.Listeners {
		if l.Name == listener {
			return l.Address()
		}
	}
	return ""
}

func (c Config) validateBrokerListeners(p *problems) {
	const key = "broker.listeners"
	b := c.Broker
	host, _, _ := splitAddress(b.ClientServer)
	for _, l := range b.Listeners {
		switch {
		case b.ClientServer == "":
			p.add(key, l, "broker.client_server is not set", "set it to the broker's listener for all other clients")
		case !c.hasListener(l.Name):
			p.add(key, l, "no listener of the node has this name", "use the names of listeners")
		case b.ServerFor(l.Name) != l.Address():
			p.add(key, l, "this name is listed twice", "keep one of the two")
		case l.Host != host || l.Port == 0:
			p.add(key, l, "not a port of the host of broker.client_server", "write "+l.Name+"://, that host, and the port of the broker's listener")
		}
	}
}
