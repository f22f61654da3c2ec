package leaderendpoint

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
)

// unsuitable says why a broker cannot follow. Trying again is useless until it has restarted.
type unsuitable string

func (u unsuitable) Error() string { return string(u) }

// longestSession is the highest broker.session.timeout.ms with which a broker goes on alone within 30 s.
const longestSession = 20 * time.Second

// listeners are the parts of a broker's settings that the endpoint needs.
type listeners struct {
	controller     string // host:port
	betweenBrokers string // the listener's name
	session        time.Duration
}

const plaintext = "PLAINTEXT"

// readListeners returns an error of type unsuitable if the broker's settings rule the endpoint out.
func readListeners(settings map[string]string) (l listeners, err error) {
	if !slices.Contains(list(settings["process.roles"]), "controller") {
		return l, unsuitable("it is not its own KRaft controller")
	}
	ms, _ := strconv.Atoi(settings["broker.session.timeout.ms"])
	l.session = time.Duration(ms) * time.Millisecond
	if l.session <= 0 || l.session > longestSession {
		return l, unsuitable(fmt.Sprintf("with broker.session.timeout.ms above %d, it would take too long to go on without its node", longestSession.Milliseconds()))
	}

	l.betweenBrokers = strings.ToUpper(cmp.Or(settings["inter.broker.listener.name"], settings["security.inter.broker.protocol"], plaintext))
	ofController := list(settings["controller.listener.names"])[0]
	for _, name := range []string{l.betweenBrokers, ofController} {
		if protocol := protocolOf(settings, name); protocol != plaintext {
			return l, unsuitable(fmt.Sprintf("its listener %s uses %s, and the node would have to accept the broker without it", name, protocol))
		}
	}

	host, port, err := net.SplitHostPort(valueOf(settings["listeners"], ofController, "://"))
	if err != nil {
		return l, unsuitable(fmt.Sprintf("its setting listeners has no address for %s", ofController))
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = loopback.String()
	}
	l.controller = net.JoinHostPort(host, port)
	return l, nil
}

// protocolOf returns a listener's security protocol. Kafka takes PLAINTEXT for a controller's listener that is not mapped.
func protocolOf(settings map[string]string, listener string) string {
	return strings.ToUpper(cmp.Or(valueOf(settings["listener.security.protocol.map"], listener, ":"), plaintext))
}

// valueOf looks a listener up in a setting that lists names, each with a separator and a value.
func valueOf(setting, listener, separator string) string {
	for _, item := range list(setting) {
		if name, value, _ := strings.Cut(item, separator); strings.EqualFold(strings.TrimSpace(name), listener) {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// list splits a setting at its commas. The result has at least one item.
func list(setting string) []string {
	items := strings.Split(setting, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

// loopback is the endpoint's address.
var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// checkAccess returns an error of type unsuitable unless the node reaches its broker as the broker would reach the endpoint.
func checkAccess(cfg broker.Config) error {
	host, _, _ := net.SplitHostPort(cfg.BootstrapServer)
	switch {
	case host != "localhost" && !net.ParseIP(host).IsLoopback():
		return unsuitable("broker.bootstrap_server is not a loopback address, so the node would have to open a port to the network")
	case cfg.TLS != nil || cfg.SASL != nil:
		return unsuitable("broker.security_protocol is not PLAINTEXT, and the node would have to accept the broker without it")
	}
	return nil
}

// checkRelease returns an error of type unsuitable unless a broker is in KRaft mode, and offers what Kafka 3.9 does. An earlier
// controller may ignore a topic's unclean.leader.election.enable, and then would not let the broker go on alone.
func checkRelease(offered []kmsg.ApiVersionsResponseApiKey) error {
	const fetchOfKafka39 = 17
	if !broker.Offers(offered, kmsg.UnregisterBroker, 0) || !broker.Offers(offered, kmsg.Fetch, fetchOfKafka39) {
		return unsuitable("it is not Apache Kafka 3.9 or later in KRaft mode")
	}
	return nil
}
