package brokersettings

import (
	"fmt"
	"slices"

	"lockstep/configs"
)

const changeListeners = " Change the node's listeners as docs/operating/security.md shows."

func hasPort(all []configs.Listener, port int) bool {
	return slices.ContainsFunc(all, func(l configs.Listener) bool { return l.Port == port })
}

func where(all []configs.Listener, matches func(configs.Listener) bool) []configs.Listener {
	return slices.DeleteFunc(slices.Clone(all), func(l configs.Listener) bool { return !matches(l) })
}

// hasAsOpen reports whether one of the listeners asks for no TLS and no login beyond what the others ask for together.
func hasAsOpen(listeners []configs.Listener, others ...configs.Listener) bool {
	encrypts := slices.ContainsFunc(others, configs.Listener.Encrypted)
	authenticates := slices.ContainsFunc(others, configs.Listener.Authenticated)
	return slices.ContainsFunc(listeners, func(l configs.Listener) bool {
		return (encrypts || !l.Encrypted()) && (authenticates || !l.Authenticated())
	})
}

// peersOf returns the broker's listeners that may stand for one of the node's. If the broker lacks that port, those are the ones that
// stand for no other listener of the node, or else all.
func (b Broker) peersOf(l configs.Listener, node configs.Config) []configs.Listener {
	if same := where(b.Listeners, func(own configs.Listener) bool { return own.Port == l.Port }); len(same) > 0 {
		return same
	}
	if spare := where(b.Listeners, func(own configs.Listener) bool { return !hasPort(node.Listeners, own.Port) }); len(spare) > 0 {
		return spare
	}
	return b.Listeners
}

// weakerListener names a listener of the node that lacks the TLS or the login of the broker's.
func (b Broker) weakerListener(node configs.Config) string {
	for _, l := range node.Listeners {
		if peers := b.peersOf(l, node); len(peers) > 0 && !hasAsOpen(peers, l) {
			return fmt.Sprintf("The broker asks for %s, and the node would serve port %d with %s.", peers[0].SecurityProtocol(), l.Port, l.SecurityProtocol())
		}
	}
	return ""
}

// hasStricterListener reports whether a listener asks for TLS or a login that neither the earlier broker nor the node asks for.
func (b Broker) hasStricterListener(earlier Broker, node configs.Config) bool {
	return slices.ContainsFunc(node.Listeners, func(l configs.Listener) bool {
		peers := b.peersOf(l, node)
		isStricter := func(old configs.Listener) bool { return len(peers) > 0 && !hasAsOpen(peers, l, old) }
		return slices.ContainsFunc(earlier.peersOf(l, node), isStricter) || earlier.Listeners == nil && isStricter(l)
	})
}

// droppedPorts returns the node's listeners whose ports the earlier broker had, and this one has not.
func (b Broker) droppedPorts(earlier Broker, node configs.Config) []configs.Listener {
	return where(node.Listeners, func(l configs.Listener) bool {
		return hasPort(earlier.Listeners, l.Port) && !hasPort(b.Listeners, l.Port)
	})
}

// CompareWithoutRecord is Compare for a migrated broker whose earlier listeners are unknown, so that a closed port cannot be told
// from one that has moved. An open port that only the node has is a loss if the broker asks for TLS or a login elsewhere.
func CompareWithoutRecord(b Broker, node configs.Config) Losses {
	lost := Compare(b, node)
	isProtected := func(l configs.Listener) bool { return l.Encrypted() || l.Authenticated() }
	if lost[KeyListeners] != "" || slices.Contains(node.Broker.GivenUp, KeyListeners) || !slices.ContainsFunc(b.Listeners, isProtected) {
		return lost
	}

	for _, l := range node.Listeners {
		if !isProtected(l) && !hasPort(b.Listeners, l.Port) {
			lost[KeyListeners] = fmt.Sprintf("The broker has no port %d, and the node would serve it with %s.", l.Port, l.SecurityProtocol()) + changeListeners
		}
	}
	return lost
}

// closedPort names a port that the broker has closed, and the node still serves. A listener that has only moved to a new port
// protects nothing more.
func (b Broker) closedPort(earlier Broker, node configs.Config) string {
	if b.Listeners == nil {
		return ""
	}

	opened := where(b.Listeners, func(own configs.Listener) bool { return !hasPort(earlier.Listeners, own.Port) })
	for _, l := range b.droppedPorts(earlier, node) {
		if !hasAsOpen(opened, append(earlier.peersOf(l, node), l)...) {
			return fmt.Sprintf("The broker has closed port %d, and the node would still serve it with %s.", l.Port, l.SecurityProtocol())
		}
	}
	return ""
}
