package setup

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/ops/kafkaconf"
)

// singleBroker are the settings that a standalone broker needs behind a node.
var singleBroker = kafkaconf.Properties{
	"auto.create.topics.enable":                        "false",
	"delete.topic.enable":                              "true",
	"min.insync.replicas":                              "1",
	"offsets.topic.replication.factor":                 "1",
	"share.coordinator.state.topic.min.isr":            "1",
	"share.coordinator.state.topic.replication.factor": "1",
	"transaction.state.log.min.isr":                    "1",
	"transaction.state.log.replication.factor":         "1",
}

// brokerListeners returns the listeners of a node's broker, except the controller's. They keep their names, so that per-listener
// settings and JAAS sections still apply. The node terminates TLS.
func (p *Plan) brokerListeners(n Node) (all []kafkaconf.Listener) {
	add := func(name, protocol string, port int) {
		at := p.brokerAddress(n, port)
		if port != 0 {
			all = append(all, kafkaconf.Listener{Name: name, Protocol: protocol, Bound: at, Advertised: at})
		}
	}
	if p.User == "" {
		add(configs.ProtocolPlaintext, configs.ProtocolPlaintext, p.OwnPort)
		return all
	}
	add(ownListener, configs.ProtocolSASLPlaintext, p.OwnPort)
	add(anonymousListener, configs.ProtocolPlaintext, p.AnonymousPort)
	for _, l := range p.Listeners {
		protocol := strings.Replace(l.Protocol, configs.ProtocolSSL, configs.ProtocolPlaintext, 1)
		if l.Protocol == configs.ProtocolSSL && p.certified() != nil {
			protocol = configs.ProtocolSSL
		}
		add(l.Name, protocol, l.BrokerPort)
	}
	return all
}

// newController returns the controller listener for a new broker. Install replaces it if the broker's file has its own.
func (p *Plan) newController(n Node) kafkaconf.Listener {
	l := kafkaconf.Listener{Name: "CONTROLLER", Protocol: configs.ProtocolPlaintext, Controller: true, Bound: n.onLoopback(9093)}
	if len(p.Controllers) > 0 && p.Controllers[0].Bound.Port != 0 {
		l.Bound.Port = p.Controllers[0].Bound.Port
	}
	for p.uses(l.Bound.Port) || slices.Contains(p.QuorumPorts, l.Bound.Port) { // a broker with ZooKeeper often has clients at 9093
		l.Bound.Port++
	}
	for slices.ContainsFunc(p.Listeners, func(other Listener) bool { return other.Name == l.Name }) {
		l.Name += "X"
	}
	if p.Shared[keyAuthorizer] != "" {
		// The broker needs permissions at its own controller, and anonymous users may have none.
		l.Protocol = configs.ProtocolSASLPlaintext
	}
	return l
}

// quorumPorts returns the ports of the broker's ZooKeeper or remote controllers. They are kept free, because any of those hosts
// may be this machine.
func quorumPorts(settings kafkaconf.Properties, own []kafkaconf.Listener) (ports []int) {
	zooKeeper, _, _ := strings.Cut(settings["zookeeper.connect"], "/")
	for _, addr := range slices.Concat(strings.Split(zooKeeper, ","), settings.List("controller.quorum.voters"), settings.List("controller.quorum.bootstrap.servers")) {
		port := looseEndpoint(strings.TrimSpace(addr)).Port
		if port != 0 && !slices.ContainsFunc(own, func(l kafkaconf.Listener) bool { return l.Bound.Port == port }) {
			ports = append(ports, port)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(ports)))
}

// controllerNote tells the operator to add the node's user to super.users on a separate controller, if ACLs are enabled.
func controllerNote(settings kafkaconf.Properties, user string) []string {
	if settings["process.roles"] != "broker" || settings[keyAuthorizer] == "" || user == "" {
		return nil
	}
	return []string{fmt.Sprintf("The broker's controller decides who may create topics and ACLs. Before the broker restarts, add User:%s to super.users in the controller's file, and restart the controller.", user)}
}

// uses reports whether a port is already assigned to a node or to a broker's client listener.
func (p *Plan) uses(port int) bool {
	return slices.Contains([]int{p.RaftPort, p.AdminPort, p.OwnPort, p.AnonymousPort}, port) ||
		slices.ContainsFunc(p.Listeners, func(l Listener) bool { return l.Bound.Port == port || l.BrokerPort == port })
}

// freshBroker returns the settings, except log.dirs, of a new Kafka in combined KRaft mode.
func (p *Plan) freshBroker(n Node, password, storePassword string) kafkaconf.Properties {
	lines := p.linesOf(n, false, password, storePassword)
	lines["process.roles"] = "broker,controller"
	lines["node.id"] = "1"
	lines["controller.quorum.voters"] = "1@" + p.newController(n).Bound.String()
	return lines
}

// brokerLines returns the settings to append to the server.properties of a node's broker.
func (p *Plan) brokerLines(n Node, password, storePassword string) kafkaconf.Properties {
	return p.linesOf(n, p.isFirst(n), password, storePassword)
}

// linesOf returns the settings for the existing broker if inService, and otherwise for a new broker.
func (p *Plan) linesOf(n Node, inService bool, password, storePassword string) kafkaconf.Properties {
	lines := kafkaconf.Properties{}
	listeners := p.brokerListeners(n)
	controllers := p.Controllers
	if !inService {
		maps.Copy(lines, p.Shared)
		controllers = []kafkaconf.Listener{p.newController(n)}
	}
	for _, key := range brokersettings.Lifted() { // for the first broker, too
		if value, ok := p.Shared[key]; ok {
			lines[key] = value
		}
	}
	maps.Copy(lines, singleBroker)
	lines.SetListeners(slices.Concat(listeners, controllers))
	lines["inter.broker.listener.name"] = listeners[0].Name
	if p.User == "" {
		return lines
	}
	logIn := func(listener string) {
		prefix := kafkaconf.Prefix(listener)
		lines[prefix+"sasl.enabled.mechanisms"] = configs.MechanismPlain
		lines[prefix+"plain.connections.max.reauth.ms"] = "0"
		lines[prefix+"plain.sasl.jaas.config"] = fmt.Sprintf(
			"org.apache.kafka.common.security.plain.PlainLoginModule required username=%[1]q password=%[2]q user_%[1]s=%[2]q;", p.User, password)
	}
	logIn(ownListener)
	lines["sasl.mechanism.inter.broker.protocol"] = configs.MechanismPlain
	if p.Shared[keyAuthorizer] != "" {
		lines["super.users"] = withSuperUser(p.Shared["super.users"], p.User)
		if !inService {
			logIn(controllers[0].Name)
			lines["sasl.mechanism.controller.protocol"] = configs.MechanismPlain
		}
	}
	if l := p.certified(); l != nil {
		prefix := kafkaconf.Prefix(l.Name) + "ssl."
		lines[prefix+"client.auth"] = configs.ClientAuthRequired
		lines[prefix+"key.password"] = storePassword
		for store, file := range map[string]string{"keystore": brokerKeystore, "truststore": brokerTrust} {
			lines[prefix+store+".type"] = "PKCS12"
			lines[prefix+store+".location"] = p.installed(n, file)
			lines[prefix+store+".password"] = storePassword
		}
	}
	return lines
}

func withSuperUser(others, user string) string {
	return strings.TrimLeft(strings.TrimRight(others, "; ")+";User:"+user, ";")
}

func isSecret(key string) bool {
	return slices.ContainsFunc([]string{"passw", "passphrase", "secret", "jaas", ".param.", "keystore.key"}, func(part string) bool {
		return strings.Contains(key, part)
	})
}

// formatLines writes settings, the listeners first. With hide, secrets are left out.
func formatLines(lines kafkaconf.Properties, hide bool) (out []string) {
	first := []string{kafkaconf.KeyListeners, kafkaconf.KeyAdvertised, kafkaconf.KeyProtocols, kafkaconf.KeyControllers}
	rest := slices.DeleteFunc(slices.Sorted(maps.Keys(lines)), func(key string) bool { return slices.Contains(first, key) })
	for _, key := range slices.Concat(first, rest) {
		value, ok := lines[key]
		if hide && isSecret(key) {
			value = "(in the file)"
		}
		if ok {
			out = append(out, kafkaconf.Line(key, value))
		}
	}
	return out
}

const freshFileHead = `# The settings of a new Apache Kafka behind this node, but for log.dirs. Node 1 needs them for the exchange.
`

const brokerFileHead = `# For the broker of this node. lockstep init install --broker-config adds these lines to its file.
# By hand: append them, because the last line of a name counts. Keep the name and the address of
# the controller's listener as that file has them, and delete security.inter.broker.protocol.
`
