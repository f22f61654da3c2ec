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

const keyAuthorizer = "authorizer.class.name"

var ofAnyListener = regexp.MustCompile(`^listener\.name\.[^.]+\.`)

// Protections returns what the broker sets of each protection, by the names that Compare uses. It does not depend on a node, and
// has no secrets.
func (b Broker) Protections() map[string]string {
	values := b.JavaProtections()
	add := func(name, word string) { values[name] = strings.TrimSpace(values[name] + " " + word) }
	for _, key := range slices.Sorted(maps.Keys(b.Settings)) {
		switch name := ofAnyListener.ReplaceAllString(key, ""); {
		case name == KeyClientAuth:
			add(name, key+"="+b.Settings[key])
		case table[name].protects || withoutNodeSetting[name] != "":
			values[key] = b.Settings[key]
		}
	}
	if values[KeyClientAuth] != "" && b.authorizes() {
		add(KeyClientAuth, keyAuthorizer+"=set")
	}

	for _, l := range b.Listeners {
		add(KeyListeners, fmt.Sprintf("%s:%d:%s", l.SecurityProtocol(), l.Port, l.Name))
	}
	return values
}

// brokerWith returns a broker whose Protections are these values.
func brokerWith(values map[string]string) Broker {
	b := Broker{Settings: map[string]string{}, Java: values}
	maps.Copy(b.Settings, values)
	delete(b.Settings, KeyClientAuth)
	for word := range strings.FieldsSeq(values[KeyClientAuth]) {
		key, value, _ := strings.Cut(word, "=")
		b.Settings[key] = value
	}

	for word := range strings.FieldsSeq(values[KeyListeners]) {
		protocol, rest, _ := strings.Cut(word, ":")
		digits, name, _ := strings.Cut(rest, ":")
		port, _ := strconv.Atoi(digits) // no node serves port 0
		b.Listeners = append(b.Listeners, configs.Listener{Name: name, Port: port, Protocol: protocol})
	}
	return b
}

// AddedSince returns the protections that the node does not enforce, and that the broker has gained since its Protections were those
// in accepted. One that the node lacked then too is not added, whatever its value is now, because only the values of listeners and of
// client authentication can be ordered in general.
//
// next replaces accepted. An added protection stays out of it, so that a restart does not get it accepted.
func (b Broker) AddedSince(accepted map[string]string, node configs.Config) (added Losses, next map[string]string) {
	earlier := brokerWith(accepted)
	lostEarlier := Compare(earlier, node)

	added = Compare(b, node)
	maps.DeleteFunc(added, func(name, _ string) bool {
		switch name {
		case KeyClientAuth:
			return !b.hasStricterClientAuth(earlier, node)
		case KeyListeners:
			return !b.hasStricterListener(earlier, node)
		}
		return lostEarlier[name] != ""
	})
	if why := b.closedPort(earlier, node); why != "" && !slices.Contains(node.Broker.GivenUp, KeyListeners) {
		added[KeyListeners] = why + changeListeners
	}

	next = b.Protections()
	kept := slices.Collect(maps.Keys(added))
	if len(b.droppedPorts(earlier, node)) > 0 { // only the earlier listeners show which port has replaced the node's
		kept = append(kept, KeyListeners)
	}
	for _, name := range kept {
		delete(next, name)
		if value, isKnown := accepted[name]; isKnown {
			next[name] = value
		}
	}
	return added, next
}

func (b Broker) authorizes() bool {
	return b.Settings[keyAuthorizer] != "" || b.InEffect[keyAuthorizer] != ""
}

// hasStricterClientAuth reports whether a listener keeps out clients that both the earlier broker and the node let in.
func (b Broker) hasStricterClientAuth(earlier Broker, node configs.Config) bool {
	return slices.ContainsFunc(node.Listeners, func(l configs.Listener) bool {
		return b.clientAuthEffect(l, node) > max(earlier.clientAuthEffect(l, node), strictness(node.SSL.ClientAuth))
	})
}

// clientAuthEffect is the strictness of a listener's ssl.client.auth. A certificate that is only requested keeps nobody out, unless
// an authorizer asks for its name.
func (b Broker) clientAuthEffect(l configs.Listener, node configs.Config) int {
	asked := b.clientAuthAt(l, node)
	if asked == configs.ClientAuthRequested && !b.authorizes() {
		return 0
	}
	return strictness(asked)
}
