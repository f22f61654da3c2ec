package setup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/adopt/ignored"
	"lockstep/internal/broker"
	"lockstep/internal/ops/kafkaconf"
)

// setOwnHostName fills in the host of the listeners that advertise none. Kafka then advertises the machine's canonical name, which
// only Metadata shows. inMetadata is the broker's address for one of its listeners.
func setOwnHostName(settings kafkaconf.Properties, inMetadata string) {
	clients, controllers, _ := settings.Listeners() // the caller has read them
	if !slices.ContainsFunc(clients, func(l kafkaconf.Listener) bool { return l.Advertised.Port != 0 }) {
		for i := range clients {
			clients[i].Advertised = clients[i].Bound
		}
	}

	seen := looseEndpoint(inMetadata)
	if !slices.ContainsFunc(clients, func(l kafkaconf.Listener) bool { return l.Advertised == kafkaconf.Endpoint{Port: seen.Port} }) {
		return
	}
	for i, l := range clients {
		if l.Advertised.Port != 0 && l.Advertised.Host == "" {
			clients[i].Advertised.Host = seen.Host
		}
	}

	named := kafkaconf.Properties{}
	named.SetListeners(slices.Concat(clients, controllers))
	settings[kafkaconf.KeyAdvertised] = named[kafkaconf.KeyAdvertised]
}

// CheckAddresses fails if a client of the running broker might not reach the node. closing names the listeners that may end.
func (n *FirstNode) CheckAddresses(ctx context.Context, f *BrokerFile, b *broker.Admin, closing []string) error {
	running, err := ignored.SettingsInUse(ctx, b)
	if err != nil {
		return fmt.Errorf("read the broker's settings: %s", err.Error()) // its cause would get advice on the admin port
	}
	nodes, err := b.Nodes(ctx)
	if err != nil {
		return fmt.Errorf("read the broker's address: %s", err.Error())
	}

	settings := resolvedSettings(f.raw)
	maps.Copy(settings, running)
	for _, inMetadata := range nodes {
		setOwnHostName(settings, inMetadata)
	}
	return checkAddresses(settings, n.in.cfg, closing)
}

func checkAddresses(settings kafkaconf.Properties, node configs.Config, closing []string) error {
	clients, _, err := settings.Listeners()
	if err != nil {
		return fmt.Errorf("the broker's settings: %w", err)
	}

	for _, own := range clients {
		i := slices.IndexFunc(node.Listeners, func(l configs.Listener) bool { return l.Port == own.Bound.Port })
		isNamed := slices.ContainsFunc(closing, func(name string) bool { return strings.EqualFold(name, own.Name) })
		switch {
		case i >= 0:
			if why := cmp.Or(whyBindsLess(own, node.Listeners[i]), whyAdvertisesLess(own, node.Listeners[i], node)); why != "" {
				return fmt.Errorf("%s, so clients could be locked out, and nothing is changed: run lockstep init again with the name that "+
					"clients use, or correct listeners and advertised_listeners in the node's %s", why, configFile)
			}
		case !isNamed && !kafkaconf.IsLoopback(own.Bound.Host):
			return fmt.Errorf("the node has no listener at port %d, where the broker has %s, so nothing is changed: run lockstep init again; "+
				"if no client needs that listener, pass --close-listeners %s", own.Bound.Port, own.Name, shellWord(own.Name))
		}
	}
	return nil
}

func whyBindsLess(own kafkaconf.Listener, l configs.Listener) string {
	switch bound := (kafkaconf.Endpoint{Host: l.Host, Port: l.Port}); {
	case bound.Everywhere(), isSameHost(l.Host, own.Bound.Host):
		return ""
	case own.Bound.Everywhere():
		return fmt.Sprintf("the broker's listener %s is on all interfaces, and the node would listen only at %s", own.Name, bound)
	default:
		return fmt.Sprintf("the broker's listener %s is at %s, and the node would listen at %s", own.Name, own.Bound, bound)
	}
}

// whyAdvertisesLess accepts another address only where the operator has asked for one, or where no other machine could use the old.
func whyAdvertisesLess(own kafkaconf.Listener, l configs.Listener, node configs.Config) string {
	before := cmp.Or(own.Advertised, own.Bound)
	switch {
	case before.Everywhere(), kafkaconf.IsLoopback(before.Host):
		return ""
	case node.FloatingAddresses() != nil, isSameHost(before.Host, node.BootstrapName):
		return ""
	}

	for _, now := range node.AdvertisedListeners {
		if now.Name == l.Name && (now.Port != before.Port || !isSameHost(now.Host, before.Host)) {
			return fmt.Sprintf("the broker advertises %s as %s, and the node would advertise %s", own.Name, before, now.Address())
		}
	}
	return ""
}

func isSameHost(a, b string) bool {
	if kafkaconf.IsLoopback(a) && kafkaconf.IsLoopback(b) {
		return true
	}
	if address := net.ParseIP(a); address != nil {
		return address.Equal(net.ParseIP(b))
	}
	return strings.EqualFold(strings.TrimSuffix(a, "."), strings.TrimSuffix(b, "."))
}
