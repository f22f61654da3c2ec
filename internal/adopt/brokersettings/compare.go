package brokersettings

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lockstep/configs"
)

// Names under which Compare reports what several settings decide together.
const (
	KeyClientAuth = "ssl.client.auth"
	KeyListeners  = "listeners"
)

// Broker is what an operator has told a broker to do.
type Broker struct {
	Settings map[string]string
	// Listeners are those for clients, with their protocols. They are nil if Settings place the broker behind its node. Its
	// listeners and auto.create.topics.enable then serve the node, and say nothing about clients.
	Listeners []configs.Listener
	// InEffect are the settings with which the broker runs behind its node. They are nil before a migration.
	InEffect map[string]string
	// Java has the properties of its JVM, as far as they are known.
	Java map[string]string
}

// Compare returns the protections of a broker that its node does not enforce, except those in broker.given_up. Every command
// and the node itself decide with it.
func Compare(b Broker, node configs.Config) Losses {
	lost := LostProtections(b.Settings, b.takenOver(node))
	if slices.ContainsFunc(node.Listeners, configs.Listener.Encrypted) {
		maps.Copy(lost, b.lostOfJava(node))
	} else {
		maps.DeleteFunc(lost, func(key, _ string) bool { return strings.Contains(key, "ssl.") || key == keySecurityProviders })
	}
	if why := b.weakerListener(node); why != "" {
		lost[KeyListeners] = why + changeListeners
	}
	for name, set := range NodeSettings(b, node) {
		key, value, _ := strings.Cut(set, "=")
		lost[name] = fmt.Sprintf("%s To prevent that, set %s: %s in lockstep.yaml%s.", withoutNodeSetting[name], key, value, alsoNeeded(name, node))
	}

	maps.DeleteFunc(lost, func(name, _ string) bool { return slices.Contains(node.Broker.GivenUp, name) || b.enforcesItself(name) })
	return lost
}

var withoutNodeSetting = map[string]string{
	keyDelete:      "Clients could delete topics.",
	keyAutoCreate:  "Clients could create a topic by using it.",
	keyConnections: "The node would accept more connections.",
	KeyClientAuth:  "The node would accept clients without a valid certificate.",
}

func alsoNeeded(name string, node configs.Config) string {
	if name == KeyClientAuth && node.SSL.CAFile == "" {
		return ", with the clients' CAs as ssl.ca_file"
	}
	return ""
}

// NodeSettings returns the key=value that the node lacks for each protection that it could enforce.
func NodeSettings(b Broker, node configs.Config) map[string]string {
	sets := make(map[string]string)
	if strings.EqualFold(b.Settings[keyDelete], "false") && node.Topics.DeleteTopicEnable {
		sets[keyDelete] = "topics.delete_topic_enable=false"
	}
	if strings.EqualFold(b.Settings[keyAutoCreate], "false") && node.Topics.AutoCreateTopicsEnable && b.Listeners != nil {
		sets[keyAutoCreate] = "topics.auto_create_topics_enable=false"
	}
	if n, _ := strconv.Atoi(b.Settings[keyConnections]); n > 0 && n < node.Limits.MaxConnections {
		sets[keyConnections] = fmt.Sprintf("limits.max_connections=%d", n)
	}
	if asked := b.clientAuth(node); strictness(asked) > strictness(node.SSL.ClientAuth) {
		sets[KeyClientAuth] = "ssl.client_auth=" + asked
	}
	return sets
}

// enforcesItself reports whether the broker runs with a setting that the nodes read from their brokers.
func (b Broker) enforcesItself(name string) bool {
	return (name == keyDelete || name == keyMinInSync) && b.InEffect[name] == b.Settings[name]
}

var notInNames = regexp.MustCompile(`[^A-Z0-9_]`)

// NodeListenerName returns a listener's name on the nodes, which allow fewer characters than Kafka. Clients never see it.
func NodeListenerName(name string) string {
	name = notInNames.ReplaceAllString(strings.ToUpper(name), "_")
	if name == "" || name[0] < 'A' || name[0] > 'Z' {
		name = "L" + name
	}
	return name
}

// namesOf returns the names that the broker's settings have for one of the node's listeners.
func (b Broker) namesOf(l configs.Listener) (names []string) {
	if i := slices.IndexFunc(b.Listeners, func(own configs.Listener) bool { return own.Port == l.Port }); i >= 0 {
		return []string{b.Listeners[i].Name}
	}
	for key := range b.Settings {
		rest, isOfListener := strings.CutPrefix(key, listenerPrefix)
		if name, _, _ := strings.Cut(rest, "."); isOfListener && NodeListenerName(name) == l.Name {
			names = append(names, name)
		}
	}
	return names
}

func (b Broker) takenOver(node configs.Config) (names []string) {
	for _, l := range node.Listeners {
		names = append(names, b.namesOf(l)...)
	}
	return names
}

// clientAuth returns the strictest ssl.client.auth that the broker has for one of the node's listeners.
func (b Broker) clientAuth(node configs.Config) (strictest string) {
	for _, l := range node.Listeners {
		if asked := b.clientAuthAt(l, node); strictness(asked) > strictness(strictest) {
			strictest = asked
		}
	}
	return strictest
}

func (b Broker) clientAuthAt(l configs.Listener, node configs.Config) (asked string) {
	// Behind the node, a value may be meant for the node's own connections.
	isBehind := b.Listeners == nil
	hasOwnTLS := isBehind && (configs.Encrypted(node.Broker.SecurityProtocol) || configs.Encrypted(node.Broker.ClientProtocol()))
	if !l.Encrypted() || hasOwnTLS {
		return ""
	}

	if !l.Authenticated() { // with SASL only the listener's own setting counts (KIP-684)
		asked = b.Settings[KeyClientAuth]
	}
	isReissued := isBehind && !l.Authenticated() && node.Broker.ClientCertificates.Enabled()
	for _, name := range b.namesOf(l) {
		if own, isSet := b.Settings[listenerPrefix+strings.ToLower(name)+"."+KeyClientAuth]; isSet && !isReissued {
			asked = own
		}
	}
	return strings.ToLower(asked)
}

// strictness is 0 for a value that asks for no certificate.
func strictness(clientAuth string) int {
	return slices.Index([]string{configs.ClientAuthRequested, configs.ClientAuthRequired}, clientAuth) + 1
}
