package kafkaconf

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lockstep/configs"
)

// Names of a broker's settings.
const (
	KeyListeners   = "listeners"
	KeyAdvertised  = "advertised.listeners"
	KeyProtocols   = "listener.security.protocol.map"
	KeyControllers = "controller.listener.names"
)

// Endpoint is a host and a port. An empty host means every interface.
type Endpoint struct {
	Host string `json:"host"`
	Port int    `json:"port"`
}

func (e Endpoint) String() string { return net.JoinHostPort(e.Host, strconv.Itoa(e.Port)) }

// Everywhere reports whether the host stands for every interface.
func (e Endpoint) Everywhere() bool { return e.Host == "" || net.ParseIP(e.Host).IsUnspecified() }

// IsLoopback reports whether only the machine itself reaches a host.
func IsLoopback(host string) bool {
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// Listener is a listener of a broker.
type Listener struct {
	Name     string `json:"name"`
	Protocol string `json:"protocol"`
	// Bound is zero for a remote controller's listener. Advertised is zero if advertised.listeners omits the listener.
	Bound      Endpoint `json:"bound"`
	Advertised Endpoint `json:"advertised"`
	Controller bool     `json:"controller,omitempty"`
}

// Prefix begins the names of the settings that only one listener has.
func Prefix(listener string) string { return "listener.name." + strings.ToLower(listener) + "." }

// Of returns the effective settings of a listener: its listener.name.* settings override the general ones.
func (p Properties) Of(listener string) Properties {
	out := maps.Clone(p)
	for key, value := range p {
		if rest, ok := strings.CutPrefix(key, Prefix(listener)); ok {
			out[rest] = value
		}
	}
	return out
}

// Kafka takes IPv6 addresses with and without brackets.
var endpointPattern = regexp.MustCompile(`^([^\s,:]+)://\[?([0-9A-Za-z%._:-]*)\]?:([0-9]{1,5})$`)

func (p Properties) endpoints(key string) (list []Listener, _ error) {
	for _, item := range p.List(key) {
		m := endpointPattern.FindStringSubmatch(item)
		if m == nil {
			return nil, fmt.Errorf("%s: %q is not NAME://host:port", key, item)
		}
		port, _ := strconv.Atoi(m[3]) // they are digits
		l := Listener{Name: strings.ToUpper(m[1]), Bound: Endpoint{m[2], port}}
		if port < 1 || port > 65535 || Find(list, l.Name) != nil {
			return nil, fmt.Errorf("%s: %q needs a name of its own and a port from 1 to 65535", key, item)
		}
		list = append(list, l)
	}
	return list, nil
}

// withoutHostAndPort translates Kafka 2's host.name, port and their advertised forms to listeners.
func (p Properties) withoutHostAndPort() Properties {
	if p["process.roles"] != "" {
		return p
	}
	out := maps.Clone(p)
	plain := func(host, port string) string {
		return configs.ProtocolPlaintext + "://" + cmp.Or(host, p["host.name"]) + ":" + cmp.Or(port, p["port"], "9092")
	}
	if p[KeyListeners] == "" && p["host.name"]+p["port"] != "" {
		out[KeyListeners] = plain("", "")
	}
	host := p["advertised.host.name"]
	port := p["advertised.port"]
	if p[KeyAdvertised] == "" && host+port != "" {
		out[KeyAdvertised] = plain(host, port)
	}
	return out
}

// Find returns the listener of that name, or nil.
func Find(list []Listener, name string) *Listener {
	if i := slices.IndexFunc(list, func(l Listener) bool { return strings.EqualFold(l.Name, name) }); i >= 0 {
		return &list[i]
	}
	return nil
}

// Listeners returns a broker's client listeners and controller listeners, each in configuration order.
func (p Properties) Listeners() (clients, controllers []Listener, err error) {
	p = p.withoutHostAndPort()
	if clients, err = p.endpoints(KeyListeners); err != nil {
		return nil, nil, err
	}
	advertised, err := p.endpoints(KeyAdvertised)
	if err != nil {
		return nil, nil, err
	}
	// Before Kafka 3.0 these settings stand in for the lists.
	port := p.port("port", 9092)
	if len(clients) == 0 {
		clients = []Listener{{Name: configs.ProtocolPlaintext, Bound: Endpoint{p["host.name"], port}}}
	}
	if len(advertised) == 0 && p["advertised.host.name"]+p["advertised.port"] != "" {
		advertised = []Listener{{Name: configs.ProtocolPlaintext, Bound: Endpoint{cmp.Or(p["advertised.host.name"], p["host.name"]), p.port("advertised.port", port)}}}
	}
	for _, name := range p.List(KeyControllers) {
		l := *cmp.Or(Find(clients, name), &Listener{Name: strings.ToUpper(name)})
		l.Controller = true
		controllers = append(controllers, l)
		clients = slices.DeleteFunc(clients, func(c Listener) bool { return c.Name == l.Name })
	}
	for _, list := range [][]Listener{clients, controllers} {
		for i := range list {
			l := &list[i]
			if a := Find(advertised, l.Name); a != nil {
				l.Advertised = a.Bound
			}
			if l.Protocol, err = p.protocol(l); err != nil {
				return nil, nil, err
			}
		}
	}
	return clients, controllers, nil
}

func (p Properties) port(key string, otherwise int) int {
	if port, err := strconv.ParseUint(p[key], 10, 16); err == nil && port > 0 {
		return int(port)
	}
	return otherwise
}

var protocols = []string{configs.ProtocolPlaintext, configs.ProtocolSSL, configs.ProtocolSASLPlaintext, configs.ProtocolSASLSSL}

func (p Properties) protocol(l *Listener) (string, error) {
	protocol := l.Name
	if l.Controller && !slices.Contains(protocols, protocol) {
		protocol = configs.ProtocolPlaintext
	}
	for _, item := range p.List(KeyProtocols) {
		if name, value, _ := strings.Cut(strings.ToUpper(item), ":"); strings.TrimSpace(name) == l.Name {
			protocol = strings.TrimSpace(value)
		}
	}
	if !slices.Contains(protocols, protocol) {
		return "", fmt.Errorf("%s gives the listener %q none of %s", KeyProtocols, l.Name, strings.Join(protocols, ", "))
	}
	return protocol, nil
}

// SetListeners sets the settings that Listeners reads.
func (p Properties) SetListeners(list []Listener) {
	var bound, advertised, mapped, controllers []string
	for _, l := range list {
		mapped = append(mapped, l.Name+":"+l.Protocol)
		if l.Bound.Port != 0 {
			bound = append(bound, l.Name+"://"+l.Bound.String())
		}
		if l.Advertised.Port != 0 {
			advertised = append(advertised, l.Name+"://"+l.Advertised.String())
		}
		if l.Controller {
			controllers = append(controllers, l.Name)
		}
	}
	p[KeyListeners] = strings.Join(bound, ",")
	p[KeyAdvertised] = strings.Join(advertised, ",")
	p[KeyProtocols] = strings.Join(mapped, ",")
	delete(p, KeyControllers)
	if controllers != nil {
		p[KeyControllers] = strings.Join(controllers, ",")
	}
}

// ClientAuth returns whether a listener asks for certificates: none, requested or required.
// With SASL only the listener's own setting counts (KIP-684).
func (p Properties) ClientAuth(l Listener) string {
	value := p[Prefix(l.Name)+"ssl.client.auth"]
	if l.Protocol == configs.ProtocolSSL {
		value = p.Of(l.Name)["ssl.client.auth"]
	}
	if value = strings.ToLower(value); configs.Encrypted(l.Protocol) && (value == configs.ClientAuthRequested || value == configs.ClientAuthRequired) {
		return value
	}
	return configs.ClientAuthNone
}
